package codec

import (
	"encoding/binary"

	"github.com/vmihailenco/msgpack/v5/msgpcode"
)

// skip skips n values of any type. Unlike the library's Skip it does not recurse for nested values.
func (u *unpacker) skip(n int) {
	for ; n > 0 && !u.failed; n-- {
		inside, bytes := u.size()
		u.check(inside <= u.r.Len() && bytes <= u.r.Len())
		if u.failed {
			return
		}
		u.next(bytes)
		n += inside
		// There cannot be more values than bytes. This check also keeps n within the range of int.
		u.check(n-1 <= u.r.Len())
	}
}

// size reads the head of a value. It returns the number of values inside this value, and the number
// of further bytes that belong to the value itself.
func (u *unpacker) size() (inside, bytes int) {
	code, err := u.r.ReadByte()
	u.check(err == nil)
	if u.failed {
		return 0, 0
	}
	switch {
	case msgpcode.IsFixedNum(code):
		return 0, 0
	case msgpcode.IsFixedMap(code):
		return 2 * int(code&msgpcode.FixedMapMask), 0
	case msgpcode.IsFixedArray(code):
		return int(code & msgpcode.FixedArrayMask), 0
	case msgpcode.IsFixedString(code):
		return 0, int(code & msgpcode.FixedStrMask)
	}
	switch code {
	case msgpcode.Nil, msgpcode.False, msgpcode.True:
		return 0, 0
	case msgpcode.Uint8, msgpcode.Int8:
		return 0, 1
	case msgpcode.Uint16, msgpcode.Int16:
		return 0, 2
	case msgpcode.Uint32, msgpcode.Int32, msgpcode.Float:
		return 0, 4
	case msgpcode.Uint64, msgpcode.Int64, msgpcode.Double:
		return 0, 8
	case msgpcode.FixExt1, msgpcode.FixExt2, msgpcode.FixExt4, msgpcode.FixExt8, msgpcode.FixExt16:
		return 0, 1 + 1<<(code-msgpcode.FixExt1)
	case msgpcode.Str8, msgpcode.Bin8:
		return 0, u.length(1)
	case msgpcode.Str16, msgpcode.Bin16:
		return 0, u.length(2)
	case msgpcode.Str32, msgpcode.Bin32:
		return 0, u.length(4)
	case msgpcode.Ext8:
		return 0, 1 + u.length(1)
	case msgpcode.Ext16:
		return 0, 1 + u.length(2)
	case msgpcode.Ext32:
		return 0, 1 + u.length(4)
	case msgpcode.Array16:
		return u.length(2), 0
	case msgpcode.Array32:
		return u.length(4), 0
	case msgpcode.Map16:
		return 2 * u.length(2), 0
	case msgpcode.Map32:
		return 2 * u.length(4), 0
	}
	u.failed = true
	return 0, 0
}

// length reads a length that is encoded in n bytes.
func (u *unpacker) length(n int) int {
	u.check(n <= u.r.Len())
	if u.failed {
		return 0
	}
	var wide [8]byte
	copy(wide[len(wide)-n:], u.next(n))
	return int(min(binary.BigEndian.Uint64(wide[:]), MaxFrame+1)) // a frame cannot have more bytes
}
