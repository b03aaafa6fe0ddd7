package imapwire

import (
	"encoding/base64"
	"encoding/binary"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// utf7Alphabet is the base64 alphabet of RFC 3501 §5.1.3, with "," instead of "/".
const utf7Alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+,"

// utf7Base64 is the encoding of a shifted part: the text between "&" and "-".
var utf7Base64 = base64.NewEncoding(utf7Alphabet).WithPadding(base64.NoPadding)

// DecodeUTF7 converts a mailbox name from modified UTF-7 (RFC 3501 §5.1.3) to UTF-8. It accepts
// only the form that [AppendUTF7] produces, so that two different names on the wire never mean the
// same mailbox.
func DecodeUTF7(s string) (string, bool) {
	if !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r >= 0x7f || r == '&' }) {
		return s, true
	}
	var name []byte
	plain, rest, found := strings.Cut(s, "&")
	for ; found; plain, rest, found = strings.Cut(rest, "&") {
		name = append(name, plain...)
		var shifted string
		shifted, rest, _ = strings.Cut(rest, "-")
		if shifted == "" {
			name = append(name, '&')
		}
		octets, _ := utf7Base64.DecodeString(shifted) // the comparison below finds all faults
		units := make([]uint16, len(octets)/2)
		for i := range units {
			units[i] = binary.BigEndian.Uint16(octets[2*i:])
		}
		name = append(name, string(utf16.Decode(units))...)
	}
	decoded := string(name) + plain
	if string(AppendUTF7(nil, decoded)) != s {
		return "", false
	}
	return decoded, true
}

// AppendUTF7 appends s in modified UTF-7. s must be valid UTF-8; invalid octets become U+FFFD.
func AppendUTF7(dst []byte, s string) []byte {
	// bits holds the last n bits of UTF-16 that are not written yet.
	var bits uint32
	n, shifted := 0, false
	put := func(u uint16) {
		bits, n = bits<<16|uint32(u), n+16
		for ; n >= 6; n -= 6 {
			dst = append(dst, utf7Alphabet[bits>>(n-6)&63])
		}
	}
	unshift := func() {
		if n > 0 {
			dst = append(dst, utf7Alphabet[bits<<(6-n)&63])
		}
		dst = append(dst, '-')
		bits, n, shifted = 0, 0, false
	}
	for _, r := range s {
		if r >= ' ' && r < 0x7f {
			if shifted {
				unshift()
			}
			dst = append(dst, byte(r))
			if r == '&' {
				dst = append(dst, '-')
			}
			continue
		}
		if !shifted {
			dst = append(dst, '&')
			shifted = true
		}
		if r1, r2 := utf16.EncodeRune(r); r1 != utf8.RuneError {
			put(uint16(r1))
			put(uint16(r2))
		} else {
			put(uint16(r))
		}
	}
	if shifted {
		unshift()
	}
	return dst
}
