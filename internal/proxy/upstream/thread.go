package upstream

import (
	"bytes"
	"context"
	"errors"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// Thread returns the server's threads of the messages in uids: the text after "* THREAD", with UIDs,
// which is not validated. It returns nil if the server lacks the algorithm or fails, or if uids do not
// fit into a command.
func (f *fetcher) Thread(ctx context.Context, box mailbox.ID, uids imap.UIDSet, algorithm imap.ThreadAlgorithm) []byte {
	p, err := f.find(ctx, box)
	if err != nil || !f.caps.Has(imap.Cap("THREAD="+algorithm)) || !fitsCommand(uids, maxSet) {
		return nil
	}
	var responses boundedBuffer
	err = p.session.Run(ctx, p.want.need(), func(c *imapclient.Conn) error {
		const perMessage, slack = len("(4294967295) ()"), 64 << 10
		v := p.selection(c, uids[len(uids)-1].Stop)
		if err := c.Do(ctx, v.takePending()...); err != nil {
			return err
		}
		if err := v.check(); err != nil {
			return err
		}
		responses = boundedBuffer{limit: min(int64(c.Exists())*int64(perMessage)+slack, maxThreads)}
		thread := &imapclient.Raw{
			Command:   "UID THREAD",
			Arguments: imapwire.Words(string(algorithm), "UTF-8", "UID", uids.String()),
			To:        &responses,
			Local:     func(name string) string { return name },
		}
		if err := c.Do(ctx, thread); err != nil {
			return err
		}
		return errors.Join(thread.Lost, v.check())
	})
	if err != nil {
		return nil
	}
	var threads []byte
	for line := range bytes.Lines(responses.text) {
		if lists, ok := bytes.CutPrefix(line, []byte("* THREAD")); ok {
			threads = append(threads, bytes.TrimRight(lists, " \r\n")...)
		}
	}
	return threads
}

// maxThreads limits the answer to THREAD, in octets.
const maxThreads = 32 << 20

// A boundedBuffer collects a server's responses up to a limit.
type boundedBuffer struct {
	text  []byte
	limit int64
}

var errAnswerSize = errors.New("the server's answer is too long")

// Write implements io.Writer.
func (b *boundedBuffer) Write(p []byte) (int, error) {
	if int64(len(b.text)+len(p)) > b.limit {
		return 0, errAnswerSize
	}
	b.text = append(b.text, p...)
	return len(p), nil
}
