package upstream

import (
	"context"
	"slices"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// LookupAll implements mailstore.Batcher.
func (r remote) LookupAll(ctx context.Context, requests []mailstore.LookupRequest) []mailstore.Result[mailstore.Info] {
	return r.store.lookupAll(r.context(ctx), r.id, requests)
}

func (s *Store) lookupAll(ctx context.Context, account mailbox.AccountID, requests []mailstore.LookupRequest) []mailstore.Result[mailstore.Info] {
	var lookups []*mailboxLookup
	var names []string
	for i, request := range requests {
		l, err := s.newLookup(ctx, account, request.Name)
		if err != nil && i == 0 {
			return mailstore.Failure[mailstore.Info](err)
		}
		if err != nil || hasName(names, l.status.Mailbox) {
			break
		}
		lookups = append(lookups, l)
		names = append(names, l.status.Mailbox)
	}

	sess := lookups[0].session
	results := make([]mailstore.Result[mailstore.Info], len(lookups))
	err := s.askStatuses(ctx, sess, names, func(c *imapclient.Conn, commands []imapclient.Command) error {
		for i, l := range lookups {
			l.status = imapclient.Status{Mailbox: names[i], Items: sess.statusItems()}
			if requests[i].WithSize {
				l.status.Items |= sess.sizeItems()
			}
			commands = append(commands, &l.status)
		}
		firstErr := c.Do(ctx, commands...)
		for i, l := range lookups {
			err := l.status.Err
			if err == nil {
				err = s.completeValidity(ctx, c, l)
			}
			results[i].Err = l.explain(ctx, c, err)
		}
		return firstErr
	})
	if err != nil {
		return mailstore.Failure[mailstore.Info](Fault(lookupOp, err, false))
	}
	for i, l := range lookups {
		results[i].Value, results[i].Err = s.finishLookup(ctx, l, results[i].Err)
	}
	return results
}

// PassAll implements mailstore.Batcher.
func (r remote) PassAll(ctx context.Context, requests []mailstore.Passed) []mailstore.Result[mailstore.PassedAnswer] {
	return r.store.passStatuses(r.context(ctx), r.id, requests)
}

func (s *Store) passStatuses(ctx context.Context, account mailbox.AccountID, requests []mailstore.Passed) []mailstore.Result[mailstore.PassedAnswer] {
	responses := make([]statusResponses, len(requests))
	var passings []*passing
	var names []string
	for i, request := range requests {
		p, err := s.newPassing(ctx, account, request, &responses[i])
		if err != nil {
			return mailstore.Failure[mailstore.PassedAnswer](err)
		}
		if hasName(names, p.firstName()) {
			break
		}
		passings = append(passings, p)
		names = append(names, p.firstName())
	}

	sent := make([]*imapclient.Raw, len(passings))
	err := s.askStatuses(ctx, passings[0].session, names, func(c *imapclient.Conn, commands []imapclient.Command) error {
		clear(responses)
		for i, p := range passings {
			if p.selected != nil {
				p.log = p.selected.backlogOn(c)
			}
			sent[i] = p.command()
			commands = append(commands, sent[i])
		}
		return c.Do(ctx, commands...)
	})
	if err != nil {
		return mailstore.Failure[mailstore.PassedAnswer](Fault(passOp, err, false))
	}
	results := make([]mailstore.Result[mailstore.PassedAnswer], len(passings))
	for i, p := range passings {
		reply, err := p.reply(ctx, sent[i], Fault(passOp, imapclient.IgnoreRefusal(sent[i].Err), false))
		results[i].Err = err
		if err == nil {
			results[i].Value = mailstore.PassedAnswer{Responses: responses[i], Reply: reply}
		}
	}
	return results
}

func hasName(names []string, name string) bool {
	return slices.ContainsFunc(names, func(other string) bool { return imapclient.SameName(name, other) })
}

// askStatuses calls ask with the commands that must precede STATUS of these mailboxes, and again if the
// connection was stale. It returns an error only if there was no connection: each command has its own.
func (s *Store) askStatuses(ctx context.Context, sess *session, names []string, ask func(*imapclient.Conn, []imapclient.Command) error) error {
	var askErr error
	err := sess.Run(ctx, connpool.Need{}, func(c *imapclient.Conn) error {
		askErr = ask(c, s.beforeStatus(ctx, sess, c, names...))
		return askErr
	})
	if err == askErr {
		return nil
	}
	return err
}

// statusResponses collects the untagged responses to a passed STATUS.
type statusResponses []byte

func (r *statusResponses) Write(p []byte) (int, error) {
	const maxSize = 64 << 10
	if len(*r)+len(p) > maxSize {
		return 0, &mailbox.Error{Kind: mailbox.Limit, Op: passOp, Text: "the server's answer is too long"}
	}
	*r = append(*r, p...)
	return len(p), nil
}
