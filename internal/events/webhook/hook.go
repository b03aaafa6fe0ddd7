package webhook

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/secret"
	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/events/newmail"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/network/cafile"
	"github.com/starling-mail/starling/internal/network/httpclient"
	"github.com/starling-mail/starling/mailbox"
)

// Options of a Hook.
type Options struct {
	URL     string
	Keys    [][]byte    // each of them signs the requests
	Headers http.Header // further headers
	Timeout time.Duration
	// Wait keeps events until a receiver that is down or fails accepts or refuses them. Otherwise
	// such failures count as attempts of the durable group.
	Wait bool
	// Connections is the largest number of connections to the receiver.
	Connections int
	Roots       *x509.CertPool // nil: the system's
	RootsFile   string         // if set, the file of Roots, which is read again when it changes
	UserAgent   string

	// Kinds are the kinds of events to be sent, as in Event.Kind. The part of a kind before a dot
	// chooses all kinds that begin with it. KindAdded, KindFlags and KindExpunged choose among the
	// events about messages. If Kinds is empty, all events are sent except KindDelivery.
	Kinds []string
	// Users reports whether events of a user are to be sent; nil: all.
	Users func(name string) bool
	Names *Names
	// Describe sends an event of its own for each new message, with Event.Message.
	Describe bool
}

// A Hook sends events to one receiver. Each event has a request of its own, and the events of a
// mailbox are sent in order.
type Hook struct {
	o       Options
	client  *http.Client
	keys    atomic.Pointer[[][]byte]
	headers *secret.Value[http.Header]
	refused *refusedEvents

	mu sync.Mutex
	// lastSent has the UID of the last message sent, for each Change whose new messages were sent
	// only in part. The key is the ID of the Change's event.
	lastSent map[string]imap.UID
}

// maxAnswer is the number of bytes that are read of a receiver's answer. The content is ignored, but
// after a complete answer the connection can be used again.
const maxAnswer = 16 << 10

// New returns a Hook.
func New(o Options) *Hook {
	client := httpclient.New(httpclient.Options{
		Timeout:      o.Timeout,
		Roots:        o.Roots,
		RenewedRoots: cafile.Follow(o.RootsFile),
		MaxConns:     o.Connections,
		MaxIdleConns: o.Connections,
	})
	h := &Hook{o: o, client: client, refused: newRefusedEvents(), lastSent: make(map[string]imap.UID)}
	h.keys.Store(&o.Keys)
	h.headers = secret.NewFunc(o.Headers, func(a, b http.Header) bool { return maps.EqualFunc(a, b, slices.Equal) })
	return h
}

// ChangeSecrets replaces Options.Keys at once. The next event is the trial of the headers; see package
// secret.
func (h *Hook) ChangeSecrets(keys [][]byte, headers http.Header) secret.Outcome {
	h.keys.Store(&keys)
	h.headers.Propose(headers)
	return h.headers.Failure
}

// Close closes idle connections. Handle must have returned.
func (h *Hook) Close() { h.client.CloseIdleConnections() }

// Handle sends those events of a Delivery that Options.Kinds and Options.Users choose. It is the
// function Handle of a durable.Group.
func (h *Hook) Handle(ctx context.Context, d durable.Delivery) error {
	for _, e := range d.Events {
		if err := h.handle(ctx, e); err != nil {
			return err
		}
	}
	return nil
}

func (h *Hook) handle(ctx context.Context, e mailbox.Event) error {
	if !h.chooses(effects(e)...) {
		return nil
	}
	out, err := h.o.Names.Event(ctx, e)
	if err != nil {
		return fmt.Errorf("find the names for an event: %w", err)
	}
	if h.o.Users != nil && !h.o.Users(out.User) {
		return nil
	}
	if !h.o.Describe {
		out.Message, out.SpecialUse = nil, nil
	}
	if e.Change == nil || !slices.Contains(effects(e), KindAdded) {
		return h.send(ctx, out)
	}
	watched, err := h.watched(ctx, e, out)
	switch {
	case err != nil:
		return err
	case watched: // the watch reports the new messages
	case !h.o.Describe || e.Change.Truncated:
		return h.send(ctx, out)
	case h.chooses(KindAdded):
		if err := h.sendEach(ctx, e, out.ID); err != nil {
			return err
		}
	}
	rest := only(e, func(uids imap.UIDSet) imap.UIDSet { return uidset.Subtract(uids, e.Change.Added) })
	if h.chooses(slices.DeleteFunc(effects(rest), func(effect string) bool { return effect == KindAdded })...) {
		out.Added, out.Flags = "", newEvent(rest).Flags
		if err := h.send(ctx, out); err != nil {
			return err
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.lastSent, out.ID)
	return nil
}

// sendEach sends an event for each new message of a Change. After an error, the next call goes on
// where this one stopped: a receiver that limits the rate would otherwise never get the last ones.
func (h *Hook) sendEach(ctx context.Context, e mailbox.Event, id string) error {
	h.mu.Lock()
	last, resumed := h.lastSent[id]
	h.mu.Unlock()
	if resumed {
		e = only(e, func(uids imap.UIDSet) imap.UIDSet { return uidset.Above(uids, last) })
	}
	mails := h.o.Names.Reader()
	mails.Deleted = true // unlike a phone, a program wants each mail that has arrived
	return mails.Each(ctx, e, func(m newmail.Mail) error {
		if err := h.send(ctx, MailEvent(m)); err != nil {
			return err
		}
		h.mu.Lock()
		defer h.mu.Unlock()
		h.lastSent[id] = imap.UID(m.Message.UID)
		return nil
	})
}

// watched reports whether a watch reports the new messages of a Change.
func (h *Hook) watched(ctx context.Context, e mailbox.Event, out Event) (bool, error) {
	producer := h.o.Names.Reader().Upstreams
	if producer == nil {
		return false, nil
	}
	current, err := h.o.Names.Mailbox(ctx, e.Account, e.Mailbox) // out may have an earlier name
	if err != nil {
		return false, err
	}
	return producer.Watched(ctx, out.User, current.Name, e)
}

// only returns e with the added messages and the flags of the UIDs that keep returns.
func only(e mailbox.Event, keep func(imap.UIDSet) imap.UIDSet) mailbox.Event {
	c := *e.Change
	c.Added, c.Flags = keep(c.Added), nil
	for _, f := range e.Change.Flags {
		f.UIDs = keep(f.UIDs)
		if len(f.UIDs) > 0 {
			c.Flags = append(c.Flags, f)
		}
	}
	e.Change = &c
	return e
}

// chooses reports whether an event with these effects is to be sent. A configured kind chooses
// an effect if both are equal, or if the kind is the part of the effect before a dot.
func (h *Hook) chooses(effects ...string) bool {
	for _, effect := range effects {
		if len(h.o.Kinds) == 0 && effect != KindDelivery {
			return true
		}
		for _, kind := range h.o.Kinds {
			if kind == effect || strings.HasPrefix(effect, kind+".") {
				return true
			}
		}
	}
	return false
}

// send sends one event.
func (h *Hook) send(ctx context.Context, e Event) error {
	body, err := json.Marshal(e)
	if err != nil {
		return err
	}
	return h.headers.Use(ctx, func(headers http.Header) (secret.Verdict, error) {
		return h.post(ctx, headers, e.ID, body)
	})
}

// post makes one request. Its errors show only the host of the URL, because many receivers have a
// secret in the path. So it unwraps each url.Error. The verdict concerns the headers.
func (h *Hook) post(ctx context.Context, headers http.Header, id string, body []byte) (secret.Verdict, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, h.o.URL, bytes.NewReader(body))
	if err != nil {
		return secret.Unknown, errors.Unwrap(err)
	}
	maps.Copy(req.Header, headers)
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("User-Agent", h.o.UserAgent)
	sign(req.Header, *h.keys.Load(), id, time.Now(), body)
	failure := mailbox.Other // the kind of the error for a receiver that is down or fails
	if h.o.Wait {
		failure = mailbox.Unavailable // durable groups do not count it as an attempt
	}
	number := h.refused.begin()
	resp, err := h.client.Do(req)
	if err != nil {
		return secret.Unknown, &mailbox.Error{Kind: failure, Op: "send to " + req.URL.Host, Err: errors.Unwrap(err)}
	}
	defer resp.Body.Close()
	_, _ = io.CopyN(io.Discard, resp.Body, maxAnswer) // only the status counts

	err = judge(resp, time.Now(), failure)
	switch {
	case err == nil:
		h.refused.accepted(id, number)
		return secret.Accepted, nil
	case resp.StatusCode == http.StatusUnauthorized: // the receiver may be changing its key
		return secret.Ambiguous, h.refusal(id, resp, err) // the signature may be the cause
	case resp.StatusCode == http.StatusNotFound: // as from Traefik for a stopped container, or n8n for an inactive workflow
		return secret.Unknown, h.refusal(id, resp, err)
	case resp.StatusCode == http.StatusForbidden:
		return secret.Ambiguous, err
	}
	return secret.Unknown, err
}

// refusal returns the error for an answer that may concern all events, or only this one.
func (h *Hook) refusal(id string, resp *http.Response, err error) error {
	othersAccepted := h.refused.add(id)
	if h.o.Wait && !othersAccepted {
		return answerError(resp, mailbox.Unavailable)
	}
	return err
}

// Kinds lists the full names of the kinds that Options.Kinds may contain, such as
// "mailbox.created". Options.Kinds may also contain the part before the dot, which Kinds does not
// list.
func Kinds() []string {
	list := []string{KindAdded, KindFlags, KindExpunged, KindWatchStarted, KindWatchFailed, KindWatchReset}
	list = slices.AppendSeq(list, maps.Values(kinds))
	slices.Sort(list)
	return slices.DeleteFunc(list, func(kind string) bool { return kind == KindMessages })
}
