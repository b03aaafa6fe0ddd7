package lmtp

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/filters/mta"
	"github.com/starling-mail/starling/internal/sieve"
	"github.com/starling-mail/starling/mailbox"
)

// Simulate reports what a delivery by LMTP would do, if the store and the MTA took the mail. It changes and
// sends nothing. The arguments and errors are those of Deliver. The error is also of kind Cannot if another
// server keeps the user's mail.
func (s *Server) Simulate(ctx context.Context, to, from string, r io.Reader) (filters.Report, error) {
	m, err := s.receiveMail(ctx, from, r)
	if err != nil {
		return filters.Report{}, err
	}
	defer m.spool.Close()
	m.simulated = true
	ctx, operation := s.o.Gate.Delivery(ctx)
	defer operation.End()
	rcpt, err := s.resolve(ctx, to)
	if err != nil {
		return filters.Report{}, err
	}
	if rcpt.route != nil {
		rcpt.route.release()
		return filters.Report{}, &mailbox.Error{Kind: mailbox.Cannot, Op: "recipient", Text: "a backend keeps and filters the mail of this user"}
	}
	rcpt.isRemote = true
	sim := simulation{delivery: s.newDelivery(m, rcpt)}
	err = sim.simulate(ctx)
	return sim.report, err
}

// A simulation makes the decisions of a delivery.
type simulation struct {
	*delivery
	report filters.Report
}

func (s *simulation) simulate(ctx context.Context) error {
	if !s.isFiltered() {
		return s.addCopies(ctx, keepOnly())
	}
	plan, err := s.plan(ctx)
	if err != nil {
		return err
	}
	for _, fault := range plan.Faults {
		s.report.Faults = append(s.report.Faults, fault.Error())
	}
	if plan.Rejection != nil {
		s.add("reject", rejectionText(*plan.Rejection), plan.Dropped, nil)
		return nil
	}
	if plan.Discards() {
		s.add("discard", "", plan.Dropped, nil)
	}
	if plan.Withheld != "" {
		s.add("sending", "", sieve.Origin{}, errors.New(plan.Withheld))
	}
	isRedirected, err := s.addRedirects(ctx, plan.Redirects)
	if err != nil {
		return err
	}
	if !isRedirected {
		plan = keptInstead(plan)
	}
	if plan.Vacation != nil {
		_, obstacle := s.vacationReply(ctx, plan.Vacation)
		s.add("vacation", s.mail.trace.from, plan.Vacation.Origin, s.orMissingMTA(obstacle))
	}
	for _, n := range plan.Notifications {
		_, obstacle := s.notification(ctx, n)
		for _, to := range slices.Concat(n.To, n.Cc) {
			s.add("notify", to, n.Origin, s.orMissingMTA(obstacle))
		}
	}
	return s.addCopies(ctx, plan.Copies)
}

func (s *simulation) addRedirects(ctx context.Context, redirects []sieve.Redirect) (isRedirected bool, _ error) {
	if len(redirects) == 0 {
		return false, nil
	}
	key, err := s.mail.redirectKey(sieve.Addresses(redirects))
	if err != nil {
		return false, err
	}
	obstacle := s.checkLoop(ctx, key)
	if _, isLoop := obstacle.(loop); obstacle != nil && !isLoop {
		return false, obstacle
	}
	obstacle = s.orMissingMTA(obstacle)
	for _, r := range redirects {
		s.add("redirect", r.To, r.Origin, obstacle)
	}
	return obstacle == nil, nil
}

func (s *simulation) addCopies(ctx context.Context, copies []sieve.Copy) error {
	destinations, err := s.destinations(ctx, copies)
	if err != nil {
		return err
	}
	for _, to := range destinations {
		action := filters.Action{Kind: "store", Target: to.box.Name, Note: to.replaced, Rule: to.origin.String()}
		for _, flag := range to.flags.List() {
			action.Flags = append(action.Flags, string(flag))
		}
		if to.box.ID.IsZero() {
			action.Note = "the mailbox would be created"
		}
		s.report.Actions = append(s.report.Actions, action)
	}
	return nil
}

// add adds an action, which is skipped if there is an obstacle.
func (s *simulation) add(kind, target string, origin sieve.Origin, obstacle error) {
	action := filters.Action{Kind: kind, Target: target, Rule: origin.String()}
	if obstacle != nil {
		action.Skipped = true
		action.Note = obstacle.Error()
	}
	s.report.Actions = append(s.report.Actions, action)
}

func (s *simulation) orMissingMTA(obstacle error) error {
	if obstacle == nil && s.srv.o.Filters.MTA.Address == "" {
		return mta.ErrNotConfigured
	}
	return obstacle
}
