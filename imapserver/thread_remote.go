package imapserver

import (
	"context"
	"slices"
	"strconv"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
)

func (m remoteMessages) thread(so *sorter, uids []imap.UID, algorithm imap.ThreadAlgorithm) ([]byte, error) {
	if len(uids) == 0 {
		return nil, nil
	}
	set := uidset.Of(uids...)
	spans := uidset.Join(set, so.session.gapsAmong(set))
	var threads []byte
	err := whileConnected(so.client, func(ctx context.Context) error {
		threads = m.source.Thread(ctx, so.session.box, spans, algorithm)
		return nil
	})
	if err != nil || threads == nil {
		return nil, err
	}
	return renumberThreads(threads, uids, so.session.numbersOf(uids, so.current.byUID)), nil
}

// renumberThreads replaces each UID in the lists of a THREAD response (RFC 5256 §4) by the element of
// numbers at its position in uids, which ascend. It returns nil if the lists are invalid, or name a
// message twice, or another message. Messages that the backend has expunged may be missing.
func renumberThreads(threads []byte, uids []imap.UID, numbers []uint32) []byte {
	out := make([]byte, 0, len(threads))
	named := make([]bool, len(uids))
	depth := 0
	for len(threads) > 0 {
		digits := slices.IndexFunc(threads, func(c byte) bool { return c < '0' || c > '9' })
		if digits == 0 {
			c := threads[0]
			switch {
			case c == '(':
				depth++
			case c == ')' && depth > 0 && out[len(out)-1] != '(':
				depth--
			case c != ' ':
				return nil
			}
			out = append(out, c)
			threads = threads[1:]
			continue
		}
		if digits < 0 || depth == 0 {
			return nil
		}
		uid, err := strconv.ParseUint(string(threads[:digits]), 10, 32)
		i, known := slices.BinarySearch(uids, imap.UID(uid))
		if err != nil || !known || named[i] {
			return nil
		}
		named[i] = true
		out = strconv.AppendUint(out, uint64(numbers[i]), 10)
		threads = threads[digits:]
	}
	if depth > 0 || !slices.Contains(named, true) {
		return nil
	}
	return out
}
