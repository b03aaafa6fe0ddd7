package imapwire

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"

	"github.com/emersion/go-imap/v2"
)

// numSet reads a sequence set: an imap.UIDSet if uid is set, otherwise an imap.SeqSet. "$" becomes
// imap.SearchRes() in both cases (RFC 5182). Do not modify this set, because it is shared.
//
// Other sets are in normal form: their ranges are in ascending order, and neither overlap nor
// touch. The number 0 means "*". If the set contains "*", alone or as the end of a range, this is
// the last range.
func (d *Decoder) numSet(uid bool) imap.NumSet {
	if d.accept('$') {
		return imap.SearchRes()
	}
	if uid {
		return d.uidSet()
	}
	return d.seqSet()
}

// spSet reads a space and a sequence set.
func (d *Decoder) spSet(uid bool) imap.NumSet {
	d.sp()
	return d.numSet(uid)
}

// seqSet reads a set of sequence numbers; "$" is not valid.
func (d *Decoder) seqSet() imap.SeqSet {
	if d.UIDOnly {
		d.fail(errUIDRequired)
	}
	return readSet(d, func(start, stop uint32) imap.SeqRange { return imap.SeqRange{Start: start, Stop: stop} },
		func(r imap.SeqRange) (uint32, uint32) { return r.Start, r.Stop })
}

// uidSet reads a set of UIDs; "$" is not valid.
func (d *Decoder) uidSet() imap.UIDSet {
	return readSet(d, func(start, stop uint32) imap.UIDRange {
		return imap.UIDRange{Start: imap.UID(start), Stop: imap.UID(stop)}
	},
		func(r imap.UIDRange) (uint32, uint32) { return uint32(r.Start), uint32(r.Stop) })
}

// readSet reads a sequence set. It does not use go-imap's AddRange, which inserts each range into
// the sorted set: a line full of descending numbers would take quadratic time.
func readSet[R any](d *Decoder, join func(start, stop uint32) R, split func(R) (start, stop uint32)) []R {
	set := make([]R, 0, d.expectedRanges())
	sorted := true
	mergeAt := firstMerge
	for {
		start := d.setNumber()
		stop := start
		if d.accept(':') {
			stop = d.setNumber()
			if start == 0 || stop != 0 && stop < start {
				start, stop = stop, start
			}
		}
		if n := len(set); n > 0 {
			if s, e := split(set[n-1]); e == 0 || s == 0 || start == 0 || start <= e || start-e == 1 {
				sorted = false
			}
		}
		set = append(set, join(start, stop))
		if !sorted && len(set) >= mergeAt { // repeated numbers must not pile up
			set = normalize(set, join, split)
			mergeAt = max(mergeAt, 2*len(set))
		}
		if !d.accept(',') || d.setEnds() {
			break
		}
	}
	if len(set) > 1 {
		d.countList()
	}
	if sorted {
		return set
	}
	return normalize(set, join, split)
}

// expectedRanges estimates the ranges of the next set, so that a long one is not copied as it grows.
func (d *Decoder) expectedRanges() int {
	const octetsPerRange = 6 // a long set with shorter ones repeats numbers
	start := d.pos
	text := d.take(func(c byte) bool { return isDigit(c) || c == ',' || c == ':' || c == '*' })
	d.pos = start
	written := bytes.Count(text, []byte{','}) + 1
	return min(written, max(firstMerge, len(text)/octetsPerRange))
}

// firstMerge is the number of ranges at which readSet first merges a set that it has not read completely.
const firstMerge = 1024

// normalize brings a set that is not empty into normal form, in place.
func normalize[R any](set []R, join func(start, stop uint32) R, split func(R) (start, stop uint32)) []R {
	slices.SortFunc(set, func(a, b R) int {
		x, _ := split(a)
		y, _ := split(b)
		return cmp.Compare(x-1, y-1) // puts "*", which is 0, last
	})
	merged := set[:1]
	for _, r := range set[1:] {
		last := &merged[len(merged)-1]
		start, stop := split(*last)
		from, to := split(r)
		switch {
		case stop == 0: // n:* or *, which contains all that follow
		case from == 0 || from > stop && from-stop > 1:
			merged = append(merged, r)
		case to == 0 || to > stop:
			*last = join(start, to)
		}
	}
	return merged
}

// setEnds reports whether a set ends after a comma: some clients send an extra comma at its end. If
// a space and a number follow, the result is false, which leads to a syntax error. The client means
// one set then, but the number would become the next argument.
func (d *Decoder) setEnds() bool {
	rest := d.seg[d.pos:]
	next := bytes.TrimLeft(rest, " ")
	return len(next) == 0 || len(next) < len(rest) && next[0] != '*' && !isDigit(next[0])
}

// setNumber reads a number, or "*" as 0.
func (d *Decoder) setNumber() uint32 {
	if d.accept('*') {
		return 0
	}
	return d.nzNumber()
}

// Flags appends a list of flags in parentheses.
func (e *Encoder) Flags(flags []imap.Flag) {
	writeList(e, flags, func(f imap.Flag) { e.Raw(string(f)) })
}

// Attrs appends a list of mailbox attributes in parentheses.
func (e *Encoder) Attrs(attrs []imap.MailboxAttr) {
	writeList(e, attrs, func(a imap.MailboxAttr) { e.Raw(string(a)) })
}

// UIDSet appends a set of UIDs, which must not be empty unless it is imap.SearchRes().
func (e *Encoder) UIDSet(set imap.UIDSet) {
	// imap.SearchRes() stands for "$" and is one particular empty set. Check the length first,
	// because imap.IsSearchRes allocates memory.
	if len(set) == 0 && imap.IsSearchRes(set) {
		e.Buf = append(e.Buf, '$')
		return
	}
	for i, r := range set {
		e.setRange(i, uint32(r.Start), uint32(r.Stop))
	}
}

// SeqSet appends a set of sequence numbers, which must not be empty.
func (e *Encoder) SeqSet(set imap.SeqSet) {
	for i, r := range set {
		e.setRange(i, r.Start, r.Stop)
	}
}

// NumSet appends an imap.UIDSet or imap.SeqSet, which must not be empty.
func (e *Encoder) NumSet(set imap.NumSet) {
	switch s := set.(type) {
	case imap.UIDSet:
		e.UIDSet(s)
	case imap.SeqSet:
		e.SeqSet(s)
	}
}

func (e *Encoder) setRange(i int, start, stop uint32) {
	if i > 0 {
		e.Buf = append(e.Buf, ',')
	}
	e.setNumber(start)
	if stop != start {
		e.Buf = append(e.Buf, ':')
		e.setNumber(stop)
	}
}

func (e *Encoder) setNumber(n uint32) {
	if n == 0 {
		e.Buf = append(e.Buf, '*')
		return
	}
	e.Buf = strconv.AppendUint(e.Buf, uint64(n), 10)
}
