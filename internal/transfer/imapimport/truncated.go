package imapimport

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// Dovecot takes the size of a message from the field W= in the name of its Maildir file. If that is
// too small, it truncates BODY[] without an error. But it sends BODY[TEXT] whole, unless the same
// command has asked for BODY[].
//
// Dovecot parses a message to answer for its text. A check of all messages would make an import up
// to 45 % slower, so only those with an unusual end are checked.

var (
	errTruncated = errors.New(`the server sends only a part of it, because it has recorded too small a size: ` +
		`rename its file, so that the part before ":2," differs and has no ",W=" with a number`)
	errVanished = errors.New("the server has ended the connection and no longer has this UID, " +
		"as after it has repaired the message: run the command again")
)

// maxUnchecked is the number of spooled bytes at which a FETCH is abandoned, so that its messages
// can be checked and stored.
const maxUnchecked = 1 << 30

func (l spooledMessage) isSuspect() bool { return l.suspect }

// looksTruncated reports whether a message lacks its final line end, the end of its header, or the
// end of a multipart (RFC 2046 §5.1.1).
func looksTruncated(message *io.SectionReader) (bool, error) {
	const tailSize = 16
	tail := make([]byte, min(message.Size(), tailSize))
	if _, err := message.ReadAt(tail, message.Size()-int64(len(tail))); err != nil && err != io.EOF {
		return false, err
	}
	if !bytes.HasSuffix(tail, []byte("\n")) {
		return true, nil
	}
	h, err := scanHeader(message)
	isClosed := bytes.HasSuffix(bytes.TrimSpace(tail), []byte("--"))
	return !h.complete || h.multipart && !isClosed, err
}

// withoutTruncated skips the truncated messages, and returns the others. It asks for the byte after
// the end of each suspect's text, and compares the few that have one.
//
// If Dovecot itself notices a wrong size, it ends the connection and gives the message a new UID. So
// after an interruption, a missing message does not count as deleted.
func (d *download) withoutTruncated(ctx context.Context, list []spooledMessage) (whole []spooledMessage, err error) {
	var probes []imapclient.Fetch
	onlyHeader := map[imap.UID]bool{}
	for _, l := range list {
		if !l.suspect {
			continue
		}
		h, err := scanHeader(d.spool.text(l))
		if err != nil {
			return nil, err
		}
		onlyHeader[l.uid] = !h.complete
		items := fmt.Sprintf("UID BODY.PEEK[TEXT]<%d.1>", l.size-h.size)
		probes = append(probes, imapclient.Fetch{UIDs: imap.UIDSetNum(l.uid), Items: items})
	}
	if len(probes) == 0 {
		return list, nil
	}
	beyondEnd, interrupted, err := d.askSizes(ctx, probes)
	if err != nil {
		return nil, err
	}
	for _, l := range list {
		more, answered := beyondEnd[l.uid]
		var fault error
		switch {
		case !l.suspect:
		case !answered && interrupted:
			fault = errVanished
		case more.all > 0 || onlyHeader[l.uid]:
			fault, err = d.compare(ctx, l)
			if err != nil {
				return nil, err
			}
		}
		if fault != nil {
			d.skip(l.uid, atSource, "truncated by the server, see the warnings", fault)
		} else {
			whole = append(whole, l)
		}
	}
	return whole, nil
}

// compare compares a message with its header and text on the server. The result fault is nil if it is
// whole. CRs do not count: if W= is the size of the file, Dovecot sends all of it without adding them.
func (d *download) compare(ctx context.Context, l spooledMessage) (fault, err error) {
	parts := []imapclient.Fetch{{UIDs: imap.UIDSetNum(l.uid), Items: "UID BODY.PEEK[HEADER] BODY.PEEK[TEXT]"}}
	sizes, interrupted, err := d.askSizes(ctx, parts)
	if err != nil {
		return nil, err
	}
	var here byteCount
	_, err = io.Copy(&here, d.spool.text(l))
	there, answered := sizes[l.uid]
	switch {
	case err != nil:
		return nil, err
	case !answered && interrupted:
		return errVanished, nil
	case here.withoutCR < there.withoutCR:
		return errTruncated, nil
	}
	return nil, nil
}

// askSizes is fetchSizes with further attempts. The result interrupted tells whether it needed any.
func (d *download) askSizes(ctx context.Context, fetches []imapclient.Fetch) (sizes map[imap.UID]byteCount, interrupted bool, err error) {
	attempts := 0
	err = d.withFolder(ctx, func(c *imapclient.Conn) (err error) {
		attempts++
		sizes, err = fetchSizes(ctx, c, fetches)
		return err
	})
	return sizes, attempts > 1, err
}

// fetchSizes returns the total size of each message's sections. A refusal is an error only if it is temporary.
func fetchSizes(ctx context.Context, c *imapclient.Conn, fetches []imapclient.Fetch) (map[imap.UID]byteCount, error) {
	sizes := make(map[imap.UID]byteCount, len(fetches))
	m, _ := c.FetchAll(ctx, fetches)
	for m.Next() {
		var uid imap.UID
		var count byteCount
		hasSection := false
		for i := m.Item(); i != nil; i = m.Item() {
			if i.Name == "UID" {
				uid = imap.UID(i.Number)
			} else if i.Body != nil {
				_, _ = io.Copy(&count, i.Body) // Close returns the error
				hasSection = true
			}
		}
		if hasSection {
			sizes[uid] = count
		}
	}
	err := m.Close()
	if err != nil && (lost(err) || imapclient.CodeOf(err) == imap.ResponseCodeUnavailable) {
		return nil, err
	}
	return sizes, c.Err()
}

// A byteCount counts the bytes that are written to it.
type byteCount struct{ all, withoutCR int64 }

func (c *byteCount) Write(p []byte) (int, error) {
	c.all += int64(len(p))
	c.withoutCR += int64(len(p) - bytes.Count(p, []byte{'\r'}))
	return len(p), nil
}

// A headerInfo describes the header of a message.
type headerInfo struct {
	size      int64 // with the empty line at its end
	complete  bool  // it has this line
	multipart bool
}

func scanHeader(r io.Reader) (h headerInfo, err error) {
	const contentType = "content-type:"
	lines := bufio.NewReader(r)
	atLineStart := true // false within a line that is longer than the buffer
	for !h.complete {
		line, err := lines.ReadSlice('\n')
		h.size += int64(len(line))
		if err == io.EOF {
			break
		}
		if err != nil && err != bufio.ErrBufferFull {
			return h, err
		}
		if atLineStart {
			h.complete = string(line) == "\r\n" || string(line) == "\n"
			if len(line) > len(contentType) && bytes.EqualFold(line[:len(contentType)], []byte(contentType)) {
				h.multipart = bytes.Contains(bytes.ToLower(line), []byte("multipart/"))
			}
		}
		atLineStart = err == nil
	}
	return h, nil
}
