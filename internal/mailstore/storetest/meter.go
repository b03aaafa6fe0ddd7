package storetest

import (
	"github.com/starling-mail/starling/mailbox"
)

// testMeter checks the Stats of a store.
func testMeter(f *fixture) {
	account := f.account()
	before := f.store.Stats()
	_, err := f.store.Create(f.ctx, account, "One", nil)
	f.must(err)
	_, err = f.store.Create(f.ctx, account, "One", nil)
	f.kind(err, mailbox.AlreadyExists)
	after := f.store.Stats()
	if n := after.Writes - before.Writes; n < 1 { // maintenance may have committed too
		f.Errorf("%d writes", n)
	}
	if n := after.Commits.Count() - before.Commits.Count(); n < 1 {
		f.Errorf("%d transactions", n)
	}
	f.equal("refusals", after.Errors[mailbox.AlreadyExists]-before.Errors[mailbox.AlreadyExists], uint64(1))
	for _, k := range []mailbox.Kind{mailbox.Other, mailbox.Unavailable, mailbox.Corrupt, mailbox.Unknown} {
		f.equal("errors of kind "+k.String(), after.Errors[k]-before.Errors[k], uint64(0))
	}
	f.eventually(func() bool { return f.store.Stats().Waiting == 0 }) // maintenance may wait too
	if p := after.Pool; p.Open < 1 || p.Open > p.Max || p.Used > p.Open || p.Opened < uint64(p.Open) {
		f.Errorf("connections: %+v", p)
	}
}
