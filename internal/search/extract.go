package search

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/starling-mail/starling/internal/base/unprivileged"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/search/block"
	"github.com/starling-mail/starling/mailbox"
)

// Extraction configures a program that extracts the text of attachments. The program reads an
// attachment from its standard input, and the content type from the environment variable
// CONTENT_TYPE. It writes the text in UTF-8 to its standard output.
type Extraction struct {
	Command []string // the program with its arguments; empty: attachments are not searched
	// Types are patterns for content types, such as application/pdf or application/*. Parts of type
	// text are never extracted, because they are searched as they are.
	Types   []string
	Timeout time.Duration // for one attachment
	Input   int64         // size in bytes of the largest attachment; larger ones are left out
	Output  int64         // bytes of text of one attachment; the rest is left out
	AtOnce  int           // number of programs that run at a time
}

// An extractor runs the program.
type extractor struct {
	Extraction
	slots chan struct{}
}

// newExtractor returns nil if there is no program.
func newExtractor(o Extraction) *extractor {
	if len(o.Command) == 0 {
		return nil
	}
	return &extractor{o, make(chan struct{}, max(1, o.AtOnce))}
}

// addTo adds the text of all attachments to the current message of w.
func (e *extractor) addTo(ctx context.Context, w *block.Writer, p *message.Part, mail io.ReaderAt) error {
	for _, c := range p.Children {
		if err := e.addTo(ctx, w, c, mail); err != nil {
			return err
		}
	}
	size := p.Body().Len()
	if len(p.Children) > 0 || p.Type == "text" || size == 0 {
		return nil
	}
	wanted := e.wants(p)
	if !wanted && !isDocument(p) {
		return nil
	}
	maxEncoded := e.Input/3*4 + e.Input/20 // base64 with line ends
	content, err := p.Decoded(mail)
	if !wanted || size > maxEncoded || errors.Is(err, message.ErrUnknownEncoding) {
		w.Add(block.Attached, []byte(mailstore.LeftOut), false)
		return nil
	}
	if err != nil {
		return err
	}
	text, err := e.run(ctx, p.Type+"/"+p.Subtype, content)
	if err != nil {
		return err
	}
	w.Add(block.Attached, []byte(message.FoldPhrase(string(text))), false)
	if int64(len(text)) == e.Output { // the rest may be missing
		w.Add(block.Attached, []byte(mailstore.LeftOut), false)
	}
	return nil
}

// isDocument reports whether an attachment may have text: it is neither a picture, sound or film, nor
// a signature.
func isDocument(p *message.Part) bool {
	return p.Type == "application" && !strings.Contains(p.Subtype, "pkcs7") && !strings.HasPrefix(p.Subtype, "pgp-")
}

// wants reports whether the program reads attachments of this type.
func (e *extractor) wants(p *message.Part) bool {
	return slices.ContainsFunc(e.Types, func(pattern string) bool {
		ok, _ := path.Match(pattern, p.Type+"/"+p.Subtype) // false for an invalid pattern
		return ok
	})
}

// run returns the text that the program writes for one attachment. An error of the program is of
// kind Corrupt, as if the message could not be read.
func (e *extractor) run(ctx context.Context, contentType string, content io.Reader) ([]byte, error) {
	select {
	case e.slots <- struct{}{}:
		defer func() { <-e.slots }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	limited, cancel := context.WithTimeout(ctx, e.Timeout)
	defer cancel()
	cmd := exec.CommandContext(limited, e.Command[0], e.Command[1:]...)
	// The environment of this process may have passwords.
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "TMPDIR=" + os.TempDir(), "LC_ALL=C.UTF-8", "CONTENT_TYPE=" + contentType}
	text, faults := &limitedBuffer{limit: e.Output}, &limitedBuffer{limit: 200}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = content, text, faults
	// The program may have started others, so a time limit ends its whole process group.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second
	err := unprivileged.Run(cmd)
	switch {
	case err == nil:
		return text.data, nil
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case limited.Err() != nil:
		err = fmt.Errorf("the extractor took longer than %v for %s", e.Timeout, contentType)
	default:
		err = fmt.Errorf("the extractor failed for %s: %w: %s", contentType, err, bytes.TrimSpace(faults.data))
	}
	return nil, &mailbox.Error{Kind: mailbox.Corrupt, Op: "extract text", Err: err}
}

// A limitedBuffer keeps the first bytes written to it.
type limitedBuffer struct {
	data  []byte
	limit int64
}

func (b *limitedBuffer) Write(p []byte) (int, error) {
	b.data = append(b.data, p[:min(int64(len(p)), b.limit-int64(len(b.data)))]...)
	return len(p), nil
}
