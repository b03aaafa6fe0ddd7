package sorting

import (
	"cmp"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
)

// A Key names a value that a Table has for each message.
type Key uint8

// The keys. The values of Arrival, Sent and Size are Numbers, those of Ancestors are Links, and all
// others are Texts.
const (
	Arrival     Key = iota // INTERNALDATE, in Unix seconds
	Sent                   // the date in the header, or else INTERNALDATE (RFC 5256 §2.2)
	Size                   // RFC822.SIZE
	Subject                // the base subject
	From                   // the local part of the first address
	To                     //
	Cc                     //
	DisplayFrom            // the name in the first address, or else the address (RFC 5957 §3)
	DisplayTo              //
	Ancestors              // the ids of the message and its ancestors, for threads
	keys                   // number of keys
)

// Links has the data by which a message is linked with others in a thread.
type Links struct {
	// ID and References are the hashes of the message's id and of the ids of its ancestors, oldest
	// first. ID is 0 if the message has no id.
	ID         uint64
	References []uint64
	Reply      bool // the subject has a mark of a reply or of a forwarded message
}

// Values has the values of one key for some messages, in the field for the type of the key.
type Values struct {
	Numbers []int64
	Texts   []string
	Links   []Links
}

// at returns the values at the given positions.
func (v Values) at(positions []uint32) Values {
	return Values{at(v.Numbers, positions), at(v.Texts, positions), at(v.Links, positions)}
}

func at[V any](values []V, positions []uint32) []V {
	if values == nil {
		return nil
	}
	picked := make([]V, len(positions))
	for i, p := range positions {
		picked[i] = values[p]
	}
	return picked
}

// A Selection has the values of some messages by key. The messages are in the order of the mailbox.
// Keys that were not selected have no values.
type Selection [keys]Values

// A Table has values of the messages of one mailbox. It never changes, so goroutines may share it.
// The zero value is an empty Table.
type Table struct {
	columns [keys]column
	bytes   int // approximate memory
}

// A column has the values of one key, in ascending order of the messages' UIDs.
type column struct {
	uids []imap.UID
	Values
}

// Bytes returns the approximate memory that t needs.
func (t *Table) Bytes() int { return t.bytes }

// Len returns the number of messages in t, including expunged ones. The table may have the values
// of more messages for one sort key than for another: then Len returns the highest number.
func (t *Table) Len() (n int) {
	for i := range t.columns {
		n = max(n, len(t.columns[i].uids))
	}
	return n
}

// Select returns the values of each key for the messages uids, which must be ascending. The caller
// must not change the values. If t lacks some of them, Select returns a Lack instead.
func (t *Table) Select(keys []Key, uids []imap.UID) (Selection, *Lack) {
	var s Selection
	var lack Lack
	for _, key := range keys {
		values, missing := t.columns[key].find(uids)
		s[key] = values
		if len(missing) > 0 {
			lack.Keys = append(lack.Keys, key)
			lack.UIDs = append(lack.UIDs, missing...)
		}
	}
	if lack.Keys == nil {
		return s, nil
	}
	lack.UIDs = uidset.Merge(lack.UIDs)
	return Selection{}, &lack
}

// A Lack has the messages without a value for at least one of these keys.
type Lack struct {
	Keys []Key
	UIDs imap.UIDSet
}

// find returns the values of the messages uids, and the messages whose values are missing.
func (c *column) find(uids []imap.UID) (values Values, missing imap.UIDSet) {
	if slices.Equal(c.uids, uids) {
		return c.Values, nil
	}
	positions := make([]uint32, 0, len(uids))
	p := 0
	for _, uid := range uids {
		for p < len(c.uids) && c.uids[p] < uid {
			p++
		}
		if p < len(c.uids) && c.uids[p] == uid {
			positions = append(positions, uint32(p))
		} else {
			uidset.Add(&missing, uid)
		}
	}
	return c.at(positions), missing
}

// With returns a Table with the values in t and in the batches, which must have the same keys.
func (t *Table) With(batches []*Batch) *Table {
	if len(batches) == 0 {
		return t
	}
	sum := *t
	for _, b := range batches {
		sum.bytes += b.bytes
	}
	for _, key := range batches[0].keys {
		columns := []*column{&t.columns[key]}
		for _, b := range batches {
			columns = append(columns, &b.columns[key])
		}
		sum.columns[key] = join(columns)
	}
	return &sum
}

// upTo returns a Table with the values of the UIDs up to last. It shares the memory of t.
func (t *Table) upTo(last imap.UID) *Table {
	part := *t
	for key := range part.columns {
		c := &part.columns[key]
		n, found := slices.BinarySearch(c.uids, last)
		if found {
			n++
		}
		*c = column{head(c.uids, n), Values{head(c.Numbers, n), head(c.Texts, n), head(c.Links, n)}}
	}
	return &part
}

// head returns at most the first n values.
func head[V any](values []V, n int) []V { return values[:min(n, len(values))] }

// join returns a column with all values of the given columns. If several have the same message, its
// values are equal.
func join(columns []*column) column {
	all := column{concat(columns, func(c *column) []imap.UID { return c.uids }), Values{
		concat(columns, func(c *column) []int64 { return c.Numbers }),
		concat(columns, func(c *column) []string { return c.Texts }),
		concat(columns, func(c *column) []Links { return c.Links }),
	}}
	if isAscending(all.uids) {
		return all // usually only new messages are added
	}
	positions := make([]uint32, len(all.uids))
	for i := range positions {
		positions[i] = uint32(i)
	}
	slices.SortFunc(positions, func(x, y uint32) int { return cmp.Compare(all.uids[x], all.uids[y]) })
	positions = slices.CompactFunc(positions, func(x, y uint32) bool { return all.uids[x] == all.uids[y] })
	return column{at(all.uids, positions), all.at(positions)}
}

func concat[V any](columns []*column, values func(*column) []V) []V {
	var lists [][]V
	for _, c := range columns {
		lists = append(lists, values(c))
	}
	return slices.Concat(lists...)
}

// isAscending reports whether each UID is higher than the one before it.
func isAscending(uids []imap.UID) bool {
	for i := 1; i < len(uids); i++ {
		if uids[i-1] >= uids[i] {
			return false
		}
	}
	return true
}
