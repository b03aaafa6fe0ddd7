package postgres

import (
	"encoding/hex"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/starling-mail/starling/internal/mailstore"
)

// A txSnapshot decides which rows of the feed are visible: those of transactions below xmax, except
// the transactions in the list running. It is like a pg_snapshot, but ignores the transactions
// after the last one that wrote to the feed. So it stays the same until another transaction writes
// to the feed.
type txSnapshot struct {
	xmax    uint64
	running []uint64 // ascending, below xmax
}

// everything is a txSnapshot without limits, for all rows that a statement can see.
var everything = txSnapshot{xmax: math.MaxInt64}

// newTxSnapshot returns a txSnapshot for the text of a pg_snapshot and the last transaction whose
// rows are visible in it.
func newTxSnapshot(snapshot string, last uint64) (txSnapshot, error) {
	v := txSnapshot{xmax: last + 1}
	parts := strings.Split(snapshot, ":") // xmin:xmax:xip,xip...
	if len(parts) != 3 {
		return v, fmt.Errorf("snapshot %q", snapshot)
	}
	for text := range strings.SplitSeq(parts[2], ",") {
		if text == "" {
			continue
		}
		x, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return v, fmt.Errorf("snapshot %q: %w", snapshot, err)
		}
		if x < v.xmax {
			v.running = append(v.running, x)
		}
	}
	slices.Sort(v.running)
	return v, nil
}

// first returns the first transaction whose rows are not visible.
func (v txSnapshot) first() uint64 {
	if len(v.running) > 0 {
		return v.running[0]
	}
	return v.xmax
}

// args returns the arguments of feedRows for v.
func (v txSnapshot) args() (xmax string, running []string) {
	running = make([]string, len(v.running))
	for i, x := range v.running {
		running[i] = strconv.FormatUint(x, 10)
	}
	return strconv.FormatUint(v.xmax, 10), running
}

func (v txSnapshot) String() string {
	b := strconv.AppendUint(nil, v.xmax, 16)
	for _, x := range v.running {
		b = strconv.AppendUint(append(b, ','), x, 16)
	}
	return string(b)
}

func parseTxSnapshot(s string) (v txSnapshot, ok bool) {
	for i, text := range strings.Split(s, ",") {
		x, err := strconv.ParseUint(text, 16, 63)
		if err != nil {
			return v, false
		}
		if i == 0 {
			v.xmax = x
		} else {
			v.running = append(v.running, x)
		}
	}
	return v, slices.IsSorted(v.running) && (len(v.running) == 0 || v.running[len(v.running)-1] < v.xmax)
}

// A feedPosition is the content of a Cursor. All rows that are visible in the snapshot seen have
// been read. Reading the rows up to a later snapshot may take several calls. Until the last of
// these calls, the field until has the later snapshot, and seq is the number of the last row that
// was read.
type feedPosition struct {
	system [16]byte // ID of the store
	line   int64    // Line of the store: it changes after a restore or fail-over, when transaction numbers may repeat
	seen   txSnapshot
	until  *txSnapshot // nil: no rows after the snapshot seen have been read
	seq    int64
}

func (p feedPosition) cursor() mailstore.Cursor {
	s := fmt.Sprintf("%x.%x.%s", p.system, p.line, p.seen)
	if p.until != nil {
		s += fmt.Sprintf(".%s.%x", *p.until, p.seq)
	}
	return mailstore.Cursor(s + ".")
}

func parsePosition(c mailstore.Cursor) (p feedPosition, ok bool) {
	parts := strings.Split(strings.TrimSuffix(string(c), "."), ".")
	if len(parts) != 3 && len(parts) != 5 || len(parts[0]) != hex.EncodedLen(len(p.system)) {
		return p, false
	}
	if _, err := hex.Decode(p.system[:], []byte(parts[0])); err != nil {
		return p, false
	}
	line, err := strconv.ParseInt(parts[1], 16, 64)
	p.seen, ok = parseTxSnapshot(parts[2])
	if !ok || err != nil {
		return p, false
	}
	p.line = line
	if len(parts) == 5 {
		until, ok := parseTxSnapshot(parts[3])
		seq, err := strconv.ParseInt(parts[4], 16, 64)
		if !ok || err != nil {
			return p, false
		}
		p.until, p.seq = &until, seq
	}
	return p, p.cursor() == c
}
