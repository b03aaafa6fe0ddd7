package sharded

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/mailstore/postgres"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

const opShare = "share quota"

// SharedQuotaList implements mailstore.Quotas. It needs all shards.
func (s *Store) SharedQuotaList(ctx context.Context) (list []mailbox.SharedQuota, err error) {
	err = s.each("list shared quotas", func(store *postgres.Store) error {
		part, err := store.SharedQuotaList(ctx)
		list = addShared(list, part)
		return err
	})
	return list, err
}

// AllQuotas implements mailstore.Quotas.
func (s *Store) AllQuotas(
	ctx context.Context, account mailbox.AccountID,
) (own mailbox.Quota, shared []mailbox.SharedQuota, err error) {
	const op = "read quota"
	var onOwnShard []mailbox.SharedQuota
	err = s.on(ctx, op, account, func(store *postgres.Store) (err error) {
		own, onOwnShard, err = store.AllQuotas(ctx, account)
		return err
	})
	if err != nil || len(onOwnShard) == 0 {
		return own, nil, err
	}
	var names []string
	for _, q := range onOwnShard {
		names = append(names, q.Name)
	}
	err = s.each(op, func(store *postgres.Store) error {
		part, err := store.SharedQuotasNamed(ctx, names)
		shared = addShared(shared, part)
		return err
	})
	return own, shared, err
}

// addShared adds the usage on one shard to a list sorted by name.
func addShared(list, part []mailbox.SharedQuota) []mailbox.SharedQuota {
	byName := func(a, b mailbox.SharedQuota) int { return strings.Compare(a.Name, b.Name) }
	for _, q := range part {
		i, known := slices.BinarySearchFunc(list, q, byName)
		if !known {
			list = slices.Insert(list, i, q)
			continue
		}
		list[i].Usage = list[i].Usage.Add(q.Usage)
		list[i].Accounts += q.Accounts
		list[i].Added = append(list[i].Added, q.Added...)
		slices.Sort(list[i].Added)
	}
	return list
}

// SetSharedQuota implements mailstore.Quotas. It needs all shards, and can be repeated after
// an error.
func (s *Store) SetSharedQuota(ctx context.Context, name string, c mailbox.SharedQuotaChange) error {
	apply := func(c mailbox.SharedQuotaChange) func(*postgres.Store) error {
		return func(store *postgres.Store) error { return store.SetSharedQuota(ctx, name, c) }
	}
	limits := c
	limits.Add, limits.Remove = nil, nil
	if err := s.each(opShare, apply(limits)); err != nil {
		return err
	}
	for _, id := range c.Add {
		add := mailbox.SharedQuotaChange{Add: []mailbox.AccountID{id}}
		if err := s.on(ctx, opShare, id, apply(add)); err != nil {
			return err
		}
	}
	for _, id := range c.Remove {
		remove := mailbox.SharedQuotaChange{Remove: []mailbox.AccountID{id}}
		if err := s.on(ctx, opShare, id, apply(remove)); err != nil {
			return err
		}
	}
	return nil
}

// RemoveSharedQuota implements mailstore.Quotas. It needs all shards, and can be repeated
// after an error.
func (s *Store) RemoveSharedQuota(ctx context.Context, name string) error {
	found := false
	err := s.each(opShare, func(store *postgres.Store) error {
		err := store.RemoveSharedQuota(ctx, name)
		if mailbox.KindOf(err) == mailbox.NonExistent {
			return nil
		}
		found = found || err == nil
		return err
	})
	if err == nil && !found {
		err = refuse(mailbox.NonExistent, opShare, "no such shared quota")
	}
	return err
}

// distributeAttempts limits how often raiseShare begins again because of other processes.
const distributeAttempts = 40

// raiseShare gives a shard a larger share of a shared quota. If too little is free, all shards
// first give back their unused shares. While a shard is unavailable, its share is unknown. Then no
// share can be raised, and the error is of kind Unavailable.
func (s *Store) raiseShare(ctx context.Context, sh *shard, n *postgres.NeedsShare) error {
	before := s.distributions.Load()
	s.distributing.Lock() // a later turn makes an earlier one fail, also in the same process
	defer s.distributing.Unlock()
	if s.distributions.Load() != before { // the new shares may be enough for this change too
		return nil
	}
	for attempt := range distributeAttempts {
		reclaim := attempt%2 == 1
		done, err := s.distribute(ctx, sh, n, reclaim)
		if done {
			s.distributions.Add(1)
			return err
		}
		overtaken := mailbox.KindOf(err) == mailbox.InUse // by a later turn, or a change of the quota
		if err != nil && !overtaken {
			return err
		}
	}
	return unavailable(opShare, "other processes are changing the shares of quota "+n.Name)
}

// distribute is one attempt of raiseShare. It gets a new turn number, which all shards record. Then
// a process with an earlier number, such as one that hung for a while, cannot raise a share any
// more.
func (s *Store) distribute(ctx context.Context, sh *shard, n *postgres.NeedsShare, reclaim bool) (done bool, err error) {
	first := s.main()
	turn, err := first.QuotaTurn(ctx)
	if err != nil {
		return false, err
	}
	states, err := s.takeShares(ctx, n.Name, turn, reclaim)
	if err != nil {
		return false, err
	}
	own := states[slices.Index(s.shards, sh)]
	d := distribution{need: n, all: states, share: own.Share, warned: states[0].Warned}
	switch d.raise(own, s.thresholds(sh)) {
	case semantics.Refused:
		return false, semantics.OverShared("write", n.Name)
	case semantics.Reclaim:
		return false, nil
	}
	err = sh.do(opShare, func(store *postgres.Store) error {
		return store.GiveShare(ctx, n, turn, own.Limits, d.share, d.warnings)
	})
	if err != nil {
		return false, err
	}
	return true, first.SetWarned(ctx, n.Name, d.warned)
}

// takeShares calls TakeShare on all shards. If an account moves between two of these calls, its usage
// may be missing on both shards. So all shards are read twice, and the higher values count.
func (s *Store) takeShares(ctx context.Context, name string, turn int64, reclaim bool) ([]postgres.QuotaShare, error) {
	states := make([]postgres.QuotaShare, len(s.shards))
	for pass := range 2 {
		for i, sh := range s.shards {
			q, err := ask(sh, opShare, func(store *postgres.Store) (postgres.QuotaShare, error) {
				return store.TakeShare(ctx, name, turn, reclaim && pass == 0)
			})
			if err != nil {
				return nil, err
			}
			q.Share.Storage = max(q.Share.Storage, states[i].Share.Storage)
			q.Share.Messages = max(q.Share.Messages, states[i].Share.Messages)
			q.Share.Mailboxes = max(q.Share.Mailboxes, states[i].Share.Mailboxes)
			states[i] = q
		}
	}
	return states, nil
}

// A distribution computes the new share of the shard that needs a larger one.
type distribution struct {
	need *postgres.NeedsShare
	all  []postgres.QuotaShare // of all shards

	share    mailbox.QuotaUsage
	warned   mailbox.QuotaUsage
	warnings []*mailbox.QuotaWarning
}

// A resource is one of the three things that a quota limits.
type resource struct {
	name       string // as in RFC 9208
	limit      int64  // negative: none
	thresholds []int
	of         func(*mailbox.QuotaUsage) *int64
}

func storageOf(u *mailbox.QuotaUsage) *int64   { return &u.Storage }
func messagesOf(u *mailbox.QuotaUsage) *int64  { return &u.Messages }
func mailboxesOf(u *mailbox.QuotaUsage) *int64 { return &u.Mailboxes }

// raise raises the share of the shard with the state own, for all resources.
func (d *distribution) raise(own postgres.QuotaShare, thresholds []int) semantics.Answer {
	resources := []resource{
		{name: "STORAGE", limit: own.Limits.Storage, thresholds: thresholds, of: storageOf},
		{name: "MESSAGE", limit: own.Limits.Messages, thresholds: thresholds, of: messagesOf},
	}
	if own.Limits.Mailboxes > 0 { // no thresholds are recorded for mailboxes
		resources = append(resources, resource{name: "MAILBOX", limit: own.Limits.Mailboxes, of: mailboxesOf})
	}
	for _, r := range resources {
		answer := d.raiseOne(r, *r.of(&own.Usage))
		if answer != semantics.Raised {
			return answer
		}
	}
	return semantics.Raised
}

// raiseOne raises the share for one resource, of which the shard has used some.
func (d *distribution) raiseOne(r resource, used int64) semantics.Answer {
	want := *r.of(&d.need.Want)
	share, warned := r.of(&d.share), r.of(&d.warned)
	if r.limit < 0 || want <= *share {
		return semantics.Raised
	}
	pool := semantics.Pool{Limit: r.limit, Holders: int64(len(d.all)), Warned: int(*warned)}
	for i := range d.all {
		pool.Parts += *r.of(&d.all[i].Share)
		pool.Usage += *r.of(&d.all[i].Usage)
	}
	granted, percent, answer := pool.Raise(used, *share, max(want, used), r.thresholds)
	if answer != semantics.Raised {
		return answer
	}
	*share = granted
	*warned = int64(pool.Warned)
	if percent > 0 {
		d.warnings = append(d.warnings, &mailbox.QuotaWarning{
			Root:     d.need.Name,
			Resource: r.name,
			Percent:  percent,
			Usage:    pool.Usage - used + want,
			Limit:    r.limit,
		})
	}
	return semantics.Raised
}

func (s *Store) thresholds(sh *shard) []int {
	if sh.Postgres.QuotaPolicy == nil {
		return nil
	}
	return sh.Postgres.QuotaPolicy().Warnings
}

// shareQuotas prepares the shared quotas of a shard that has just been opened. The first shard may
// have been the only database until now, and a new shard lacks the shared quotas of the first.
func (s *Store) shareQuotas(ctx context.Context, sh *shard, store *postgres.Store) error {
	if err := store.ShareQuotas(ctx); err != nil || sh == s.shards[0] {
		return err
	}
	want, err := s.main().SharedQuotaList(ctx)
	if err != nil {
		return err
	}
	have, err := store.SharedQuotaList(ctx)
	if err != nil {
		return err
	}
	for _, q := range want {
		if !slices.ContainsFunc(have, func(h mailbox.SharedQuota) bool { return h.Name == q.Name }) {
			missing := mailbox.SharedQuotaChange{Limits: &q.Limits, Each: q.Each}
			err = errors.Join(err, store.SetSharedQuota(ctx, q.Name, missing))
		}
	}
	return err
}
