package lmtp

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/emersion/go-smtp"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// onlyBob is a store in which another server keeps the mail of all users except bob.
type onlyBob struct{ *fakeStore }

func (s onlyBob) User(ctx context.Context, name string) (mailbox.User, error) {
	if name == "bob@example.org" {
		return s.fakeStore.User(ctx, name)
	}
	return mailbox.User{}, &mailbox.Error{Kind: mailbox.Cannot, Op: "user", Err: ErrElsewhere}
}

// TestForward: mail for users of other servers goes to these servers, and the sender gets their answers.
func TestForward(t *testing.T) {
	var far [2]*testServer
	for i := range far {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		far[i] = serveOn(t, ln, nil)
	}
	far[1].store.box("zoë", "Work")
	var routes, done atomic.Int64
	s := newTestServer(t, func(o *Options) {
		o.Store = onlyBob{o.Store.(*fakeStore)}
		o.Route = func(_ context.Context, name string) (*Route, error) {
			to := &Route{Address: far[0].ln.Addr().String(), Done: func() { done.Add(1) }}
			switch name {
			case "zoë@example.org":
				to.Address = far[1].ln.Addr().String()
			case "zoe.old@example.org":
				to.Address, to.User = far[1].ln.Addr().String(), "zoë@example.org"
			case "closed@example.org":
				to.Address = "127.0.0.1:1"
			case "other@example.org":
				return nil, nil
			case "unknown@example.org":
				return nil, &mailbox.Error{Kind: mailbox.Unavailable}
			}
			routes.Add(1)
			return to, nil
		}
	})
	c := s.client(t)
	code := func(err error) int {
		if reply, ok := errors.AsType[*smtp.SMTPError](err); ok {
			return reply.Code
		}
		return 0
	}
	if err := c.Mail("carol@example.com", &smtp.MailOptions{UTF8: true}); err != nil {
		t.Fatal(err)
	}
	for to, want := range map[string]int{"alice": 0, "nobody": 550, "zoë+Work": 0, "zoe.old+Work": 0, "bob": 0, "full": 0, "closed": 451, "other": 451, "unknown": 451} {
		if err := c.Rcpt(to+"@example.org", nil); code(err) != want || err != nil && want == 0 {
			t.Errorf("%s: %v", to, err)
		}
	}
	w, err := c.Data()
	if err != nil {
		t.Fatal(err)
	}
	text := "Subject: x\r\n\r\n.\r\n" + strings.Repeat("0123456789\r\n", spoolMemory/10)
	io.WriteString(w, text)
	_, err = w.CloseWithLMTPResponse()
	if refused, _ := errors.AsType[smtp.LMTPDataError](err); len(refused) != 1 || refused["full@example.org"].Code != 452 {
		t.Errorf("after the message: %v", err)
	}
	for i, mail := range [][]string{s.store.delivered("bob", "INBOX"), far[0].store.delivered("alice", "INBOX"), far[1].store.delivered("zoë", "Work")} {
		if len(mail) != 1 || !strings.HasSuffix(mail[0], text) || strings.Count(mail[0], "Received: ") != min(i+1, 2) {
			t.Errorf("mail %d: %d messages, %.300q", i, len(mail), strings.Join(mail, "\n"))
		}
	}
	// The same connection can send another message, or none.
	for _, end := range []func() error{c.Reset, c.Quit} {
		if err := errors.Join(c.Mail("", nil), c.Rcpt("alice@example.org", nil), end()); err != nil {
			t.Error(err)
		}
	}
	if err := s.Deliver(t.Context(), "alice", "", strings.NewReader(testMail)); err != nil || len(far[0].store.delivered("alice", "INBOX")) != 2 {
		t.Error(err)
	}
	if err := s.Deliver(t.Context(), "full", "", strings.NewReader(testMail)); code(err) != 452 {
		t.Error(err)
	}
	s.stopped(t)
	if routes.Load() != 10 || done.Load() != 10 {
		t.Errorf("%d of %d routes are done", done.Load(), routes.Load())
	}
}

// TestForwardRefusalsOfTwoServers: each recipient gets the answer of its own server, whichever answers last.
func TestForwardRefusalsOfTwoServers(t *testing.T) {
	addresses := map[string]string{} // of the servers, by recipient
	for _, to := range []string{"first@example.org", "second@example.org"} {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		serveOn(t, ln, nil)
		addresses[to] = ln.Addr().String()
	}
	s := newTestServer(t, func(o *Options) {
		o.Store = onlyBob{o.Store.(*fakeStore)}
		o.Route = func(_ context.Context, name string) (*Route, error) {
			return &Route{Address: addresses[name], User: "full@example.org"}, nil
		}
	})
	c := s.client(t)
	err := errors.Join(c.Mail("", nil), c.Rcpt("first@example.org", nil), c.Rcpt("second@example.org", nil))
	if err != nil {
		t.Fatal(err)
	}
	w, err := c.Data()
	if err != nil {
		t.Fatal(err)
	}
	io.WriteString(w, testMail)
	_, err = w.CloseWithLMTPResponse()
	refused, _ := errors.AsType[smtp.LMTPDataError](err)
	for to := range addresses {
		if refused[to] == nil || refused[to].Code != 452 {
			t.Errorf("%s has a full mailbox, but the sender got %v", to, refused[to])
		}
	}
}

// TestForwardNames: servers are found by the names with which users log in.
func TestForwardNames(t *testing.T) {
	for _, test := range []struct{ domain, address, known, asked string }{
		{"example.org", "ada", "ada@example.org", "ada@example.org"},
		{"example.org", "ada+work@example.org", "ada@example.org", "ada@example.org"},
		{"", "ada+work@example.org", "ada@example.org", "ada@example.org"},
		{"", "ada+@example.org", "ada@example.org", "ada@example.org"},
		{"", "ada+work@example.org", "ada", "ada@example.org ada"},
		{"", "ada", "ada", "ada"},
		{"", "eve@example.org", "ada", "eve@example.org eve"},
	} {
		names, err := auth.NewNormalizer(auth.NameOptions{DefaultDomain: test.domain, Separators: "+"})
		if err != nil {
			t.Fatal(err)
		}
		var asked []string
		s := New(Options{Names: names, Store: onlyBob{newFakeStore()}, Hostname: "x", TempDir: t.TempDir(), Route: func(_ context.Context, name string) (*Route, error) {
			if asked = append(asked, name); name != test.known {
				return nil, &mailbox.Error{Kind: mailbox.NonExistent}
			}
			return new(Route), nil
		}})
		to, err := s.resolve(t.Context(), test.address)
		if got := strings.Join(asked, " "); got != test.asked {
			t.Errorf("%+v: asked for %s", test, got)
		}
		if found := slices.Contains(asked, test.known); found != (to.route != nil) || found != (err == nil) {
			t.Errorf("%+v: %v, %v", test, to.route, err)
		}
	}
}

// TestForwardBroken: if the connection to the other server breaks, the sender tries again.
func TestForwardBroken(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	go func() {
		c, err := ln.Accept()
		if err != nil {
			return
		}
		defer c.Close()
		r := bufio.NewReader(c)
		for _, reply := range []string{"220 greeting", "250 for LHLO", "250 for MAIL", "250 for RCPT", "354 for DATA"} {
			fmt.Fprint(c, reply+"\r\n")
			r.ReadString('\n')
		}
	}()
	s := newTestServer(t, func(o *Options) {
		o.Store = onlyBob{o.Store.(*fakeStore)}
		o.Route = func(context.Context, string) (*Route, error) { return &Route{Address: ln.Addr().String()}, nil }
	})
	if err := s.Deliver(t.Context(), "alice", "", strings.NewReader(strings.Repeat(testMail, 1000))); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Error(err)
	}
}

// TestForwardUnreadableSpool: if the spool fails, the other server must not get a part of the message.
func TestForwardUnreadableSpool(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	far, s := serveOn(t, ln, nil), newTestServer(t, nil)
	var m mail
	if m.spool, err = s.spooler.receive(strings.NewReader(strings.Repeat("x\r\n", spoolMemory))); err != nil {
		t.Fatal(err)
	}
	m.spool.Close()
	to, h := recipient{address: "alice@example.org", route: &Route{Address: ln.Addr().String()}}, hops{}
	if err := h.add(t.Context(), s.Server, m.trace, to); err != nil {
		t.Fatal(err)
	}
	if err := h.deliver(s.Server, m, []recipient{to})[to.address]; mailbox.KindOf(err) != mailbox.Unavailable {
		t.Error(err)
	}
	h.close()
	far.stopped(t)
	if n := len(far.store.delivered("alice", "INBOX")); n != 0 {
		t.Errorf("%d messages were delivered", n)
	}
}

// TestDetailElsewhere: a node reports a user of a backend by a temporary error, which must not defer
// mail for an address with a detail.
func TestDetailElsewhere(t *testing.T) {
	route := &Route{}
	s := newTestServer(t, func(o *Options) {
		o.Find = func(context.Context, string) (mailstore.Recipient, error) {
			return mailstore.Recipient{}, &mailbox.Error{Kind: mailbox.Unavailable, Op: "recipient", Err: ErrElsewhere}
		}
		o.Route = func(context.Context, string) (*Route, error) { return route, nil }
	})
	got, err := s.resolve(t.Context(), "alice+lists@example.org")
	if err != nil || got.route != route || got.detail != "lists" {
		t.Errorf("got %+v and %v, want the route, with the detail lists", got, err)
	}
}

func (s onlyBob) CheckStored(ctx context.Context, name string) error {
	_, err := s.User(ctx, name)
	return err
}
