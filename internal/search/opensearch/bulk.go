package opensearch

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// A bulk collects changes to the messages of one mailbox, and sends many in a request.
type bulk struct {
	*Index
	box   mailbox.ID
	build string

	lines bytes.Buffer
	uids  []imap.UID // of the lines, in their order
	one   bytes.Buffer

	withoutText bool // the engine refused these documents with their text, so they are sent again without it
}

// action returns the content of the first line of a change.
func (b *bulk) action(uid imap.UID) object {
	return object{"_id": fmt.Sprintf("%s-%s-%d", b.box, b.build, uid)}
}

// index adds or replaces a message. If its document is too large for a request, index stores the
// document without text, and every search returns the message.
func (b *bulk) index(ctx context.Context, d *document) error {
	d.Mailbox, d.Build = b.box.String(), b.build
	if err := b.encode(object{"index": b.action(d.UID)}, d); err != nil {
		return err
	}
	if b.one.Len() > b.o.Request {
		d.Any, d.Header, d.Body = true, "", ""
		if err := b.encode(object{"index": b.action(d.UID)}, d); err != nil {
			return err
		}
	}
	return b.add(ctx, d.UID)
}

// delete deletes a message. It is no error if the engine does not have the message.
func (b *bulk) delete(ctx context.Context, uid imap.UID) error {
	if err := b.encode(object{"delete": b.action(uid)}); err != nil {
		return err
	}
	return b.add(ctx, uid)
}

// encode writes the lines of one change.
func (b *bulk) encode(lines ...any) error {
	b.one.Reset()
	e := json.NewEncoder(&b.one)
	e.SetEscapeHTML(false)
	for _, line := range lines {
		if err := e.Encode(line); err != nil {
			return err
		}
	}
	return nil
}

func (b *bulk) add(ctx context.Context, uid imap.UID) error {
	if b.lines.Len()+b.one.Len() > b.o.Request {
		if err := b.send(ctx); err != nil {
			return err
		}
	}
	b.lines.Write(b.one.Bytes())
	b.uids = append(b.uids, uid)
	return nil
}

// A result is the engine's answer to one change.
type result struct {
	Status int
	Error  struct{ Type, Reason string }
}

func (r *result) succeeded() bool { return r.Status >= 200 && r.Status < 300 }

func (r *result) refusal() *refusal { return &refusal{r.Status, r.Error.Type + ": " + r.Error.Reason} }

// changeFailed returns an error after which the durable group tries again until it succeeds.
func changeFailed(cause error) error {
	return &mailbox.Error{Kind: mailbox.Unavailable, Op: "change search index", Err: cause}
}

// send sends the collected changes. If the engine will never accept the document of a message, send
// stores the document without text. Then every search returns this message, because the engine
// cannot know if it matches. If the engine refuses even that, something is wrong with its index, so
// the error is of kind Unavailable: the messages stay unindexed, and their events are tried again.
// The same holds for a deletion that the engine refuses, as it does while its disk is full.
func (b *bulk) send(ctx context.Context) error {
	if len(b.uids) == 0 {
		return nil
	}
	var answer struct {
		Errors *bool
		Items  []struct{ Index, Delete *result }
	}
	path := b.path("_bulk", b.box) + "&filter_path=errors,items.*.status,items.*.error.type,items.*.error.reason"
	if err := b.client.do(ctx, writeTimeout, http.MethodPost, path, b.lines.Bytes(), &answer); err != nil {
		return err
	}
	uids := b.uids
	b.lines.Reset()
	b.uids = nil
	if answer.Errors == nil || len(answer.Items) != len(uids) {
		return changeFailed(errIncomplete)
	}
	again := &bulk{Index: b.Index, box: b.box, build: b.build, withoutText: true}
	for i, item := range answer.Items {
		deletion := item.Delete
		if deletion != nil && !deletion.succeeded() && deletion.Status != http.StatusNotFound {
			return changeFailed(deletion.refusal())
		}
		if item.Index == nil || item.Index.succeeded() {
			continue
		}
		err := item.Index.refusal()
		if b.withoutText || err.kind() != mailbox.Cannot {
			return changeFailed(err)
		}
		b.unreadable.Add(1)
		b.warn(b.box, uids[i], err)
		if err := again.index(ctx, &document{UID: uids[i], Any: true}); err != nil {
			return err
		}
	}
	return again.send(ctx)
}
