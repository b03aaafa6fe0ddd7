package admin

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"mime/multipart"
	"net/http"
	"net/textproto"
	"net/url"
	"strconv"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/mailbox"
)

// Requests and answers with messages are no JSON: messages are sent unchanged. A request to append
// messages has a multipart body with one part for each message. The header field partField of a
// part has the message's appendPart.

// Deliver delivers a message from an envelope sender, which may be empty, to an address.
func (s *Service) Deliver(ctx context.Context, to, from string, r io.Reader) error {
	if s.server == nil {
		return s.Delivery.Deliver(ctx, to, from, r)
	}
	q := url.Values{"to": {to}, "from": {from}}
	resp, err := s.server.do(ctx, "POST", "/v1/deliver?"+q.Encode(), "message/rfc822", r)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

func serveDeliver(s *Service, _ *handler, w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	if err := s.Deliver(r.Context(), q.Get("to"), q.Get("from"), r.Body); err != nil {
		writeError(w, err)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

func (m *mail) Body(ctx context.Context, box mailbox.ID, uid imap.UID) (io.ReadCloser, error) {
	if m.s.server != nil {
		path := fmt.Sprintf("/v1/mailboxes/%s/messages/%d", box, uid)
		resp, err := m.s.server.do(ctx, "GET", path, "", nil)
		if err != nil {
			return nil, err
		}
		return &remoteBody{ReadCloser: resp.Body, ctx: ctx, server: m.s.server, path: path}, nil
	}
	body, err := m.s.Store.Body(ctx, box, uid)
	if err != nil {
		return nil, err
	}
	return struct {
		io.Reader
		io.Closer
	}{io.NewSectionReader(body, 0, body.Size()), body}, nil
}

// A remoteBody is a message that the running server sends. If the server cannot read the message to
// its end, it can only cut off the answer.
type remoteBody struct {
	io.ReadCloser
	ctx    context.Context
	server *server
	path   string
}

// Read asks the server for the reason if the answer is cut off.
func (b *remoteBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err == nil || err == io.EOF {
		return n, err
	}
	resp, reason := b.server.do(b.ctx, "GET", b.path+"?verify", "", nil)
	if reason != nil {
		return n, reason
	}
	resp.Body.Close()
	return n, fmt.Errorf("%w: %w", errCutOff, err)
}

// serveBody sends a message. If the URL ends in "?verify", it first reads the whole message, so
// that it can still answer with an error.
func serveBody(s *Service, _ *handler, w http.ResponseWriter, r *http.Request) {
	box, err := mailbox.ParseID(r.PathValue("box"))
	uid, err2 := strconv.ParseUint(r.PathValue("uid"), 10, 32)
	if err != nil || err2 != nil {
		writeError(w, badRequest(fmt.Errorf("no such message: %s", r.URL.Path)))
		return
	}
	body, err := s.Store.Body(r.Context(), box, imap.UID(uid))
	if err != nil {
		writeError(w, err)
		return
	}
	defer body.Close()
	if r.URL.Query().Has("verify") {
		if _, err := io.Copy(io.Discard, io.NewSectionReader(body, 0, body.Size())); err != nil {
			writeError(w, err)
			return
		}
	}
	w.Header().Set("Content-Type", "message/rfc822")
	w.Header().Set("Content-Length", strconv.FormatInt(body.Size(), 10))
	io.Copy(w, io.NewSectionReader(body, 0, body.Size())) // the client notices the missing bytes by the length
}

func (m *mail) Append(ctx context.Context, box mailbox.ID, messages iter.Seq2[transfer.Message, error]) ([]imap.UID, error) {
	if m.s.server != nil {
		return m.s.server.append(ctx, box, messages)
	}
	var batch []mailstore.Incoming
	defer func() {
		for _, in := range batch {
			in.Draft.Discard()
		}
	}()
	for msg, err := range messages {
		if err != nil {
			return nil, err
		}
		draft, err := m.s.Store.Receive(ctx, msg.Body, transfer.MaxMessage)
		if err != nil {
			return nil, err
		}
		batch = append(batch, mailstore.Incoming{Draft: draft, Flags: msg.Flags, Received: msg.Received, Saved: msg.Saved, UID: msg.UID})
	}
	if len(batch) == 0 {
		return nil, nil
	}
	added, err := m.s.Store.Append(ctx, box, batch)
	if err != nil {
		return nil, err
	}
	uids, _ := added.Change.Added.Nums() // always possible: the set has no "*"
	return uids, nil
}

// partField is a header field in each part of a request to append messages. It has the message's
// appendPart as JSON.
const partField = "X-Message"

// An appendPart describes one message in the body of a request to append messages.
type appendPart struct {
	Flags    mailbox.Flags `json:"flags"`
	Received time.Time     `json:"received"`
	UID      imap.UID      `json:"uid,omitempty"`
	Saved    time.Time     `json:"saved,omitzero"`
}

// forJSON returns the same instant in a form that package json can write. IMAP and mail headers also have
// zones such as +2400. An instant outside of the years 0 to 9999 becomes the nearest one within.
func forJSON(t time.Time) time.Time {
	_, offset := t.Zone()
	validZone := offset%60 == 0 && max(offset, -offset) < 24*60*60
	if validZone && t.Year() >= 0 && t.Year() <= 9999 {
		return t
	}
	t = t.UTC()
	switch {
	case t.Year() < 0:
		return time.Date(0, time.January, 1, 0, 0, 0, 0, time.UTC)
	case t.Year() > 9999:
		return time.Date(9999, time.December, 31, 23, 59, 59, 0, time.UTC)
	}
	return t
}

// appendBuffer is the size of reads and writes for such a request. Package multipart has only 4 KiB.
const appendBuffer = 256 << 10

func serveAppend(s *Service, _ *handler, w http.ResponseWriter, r *http.Request) {
	box, err := mailbox.ParseID(r.PathValue("box"))
	r.Body = io.NopCloser(bufio.NewReaderSize(r.Body, appendBuffer))
	parts, err2 := r.MultipartReader()
	if err := errors.Join(err, err2); err != nil {
		writeError(w, badRequest(err))
		return
	}
	uids, err := (&mail{s: s}).Append(r.Context(), box, partMessages(parts))
	if err != nil {
		writeError(w, err)
		return
	}
	json.NewEncoder(w).Encode(uids) // the client may have gone
}

func partMessages(parts *multipart.Reader) iter.Seq2[transfer.Message, error] {
	return func(yield func(transfer.Message, error) bool) {
		for {
			part, err := parts.NextRawPart()
			if err == io.EOF {
				return
			}
			if err != nil {
				yield(transfer.Message{}, badRequest(err))
				return
			}
			var p appendPart
			if err := json.Unmarshal([]byte(part.Header.Get(partField)), &p); err != nil {
				yield(transfer.Message{}, badRequest(fmt.Errorf("%s: %w", partField, err)))
				return
			}
			if !yield(transfer.Message{Flags: p.Flags, Received: p.Received, Saved: p.Saved, UID: p.UID, Body: part}, nil) {
				return
			}
		}
	}
}

func (c *server) append(ctx context.Context, box mailbox.ID, messages iter.Seq2[transfer.Message, error]) ([]imap.UID, error) {
	r, w := io.Pipe()
	buffered := bufio.NewWriterSize(w, appendBuffer)
	form := multipart.NewWriter(buffered)
	done := make(chan error, 1)
	go func() {
		err := writeParts(form, messages)
		if err == nil {
			err = buffered.Flush()
		}
		// If err is not nil, this cuts off the request, so the server notices that the form is
		// incomplete.
		w.CloseWithError(err)
		done <- err
	}()
	resp, err := c.do(ctx, "POST", "/v1/mailboxes/"+box.String()+"/messages", form.FormDataContentType(), r)
	r.CloseWithError(io.ErrClosedPipe) // the server may answer before it has read the whole form
	if written := <-done; written != nil && written != io.ErrClosedPipe {
		err = written // the reason why the request failed
	}
	if err != nil {
		if resp != nil {
			resp.Body.Close()
		}
		return nil, err
	}
	defer resp.Body.Close()
	var uids []imap.UID
	if err := json.NewDecoder(resp.Body).Decode(&uids); err != nil {
		return nil, fmt.Errorf("%w: %w", errCutOff, err)
	}
	return uids, nil
}

// writeParts writes each message as one part of the form, and then ends the form.
func writeParts(form *multipart.Writer, messages iter.Seq2[transfer.Message, error]) error {
	buffer := make([]byte, 64<<10)
	for msg, err := range messages {
		if err != nil {
			return err
		}
		meta, err := json.Marshal(appendPart{msg.Flags, forJSON(msg.Received), msg.UID, forJSON(msg.Saved)})
		if err != nil {
			return err
		}
		part, err := form.CreatePart(textproto.MIMEHeader{partField: {string(meta)}})
		if err != nil {
			return err
		}
		if _, err := io.CopyBuffer(part, msg.Body, buffer); err != nil {
			return err
		}
	}
	return form.Close()
}
