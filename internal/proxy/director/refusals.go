package director

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/format/nodemsg"
	"github.com/starling-mail/starling/internal/frontend/callout"
)

// refusing begins the key of the decision about the LMTP server with an address. Nodes make this decision
// themselves.
const refusing = "refusing "

// dismissed is the value of that decision after an administrator has ended it.
const dismissed = "dismissed"

var _ callout.Store = (*Director)(nil)

// Refusal implements callout.Store.
func (d *Director) Refusal(address string) callout.Record {
	decision := d.o.Decisions.decision(refusing + address)
	record := callout.Record{Dismissed: decision.Value == dismissed, At: decision.At}
	if decision.Value != "" && !record.Dismissed {
		record.Verdict = new(callout.Verdict)
		_ = json.Unmarshal([]byte(decision.Value), record.Verdict) // mail is deferred without the details too
	}
	return record
}

// RefusesAll reports whether there is a verdict about the LMTP server with an address.
func (d *Director) RefusesAll(address string) bool { return d.Refusal(address).Verdict != nil }

// Refusals returns the addresses with a verdict, and a channel that closes at the next decision of any kind.
func (d *Director) Refusals() (addresses []string, changed <-chan struct{}) {
	changed = d.o.Decisions.Changed()
	for _, decision := range d.o.Decisions.unsorted() {
		address, matches := strings.CutPrefix(decision.Key, refusing)
		if matches && d.RefusesAll(address) {
			addresses = append(addresses, address)
		}
	}
	return addresses, changed
}

// BeginRefusal gives all nodes a verdict, unless they have one.
func (d *Director) BeginRefusal(address string, v callout.Verdict) {
	if d.RefusesAll(address) {
		return
	}
	value, _ := json.Marshal(v) // strings cannot fail
	d.publish(refusing+address, string(value))
	d.o.Log.Error().Str("server", address).Str("reply", v.Reply).
		Msg("a backend refuses all recipients: their mail is deferred")
}

// EndRefusal follows a successful callout or delivery. It does not wait.
func (d *Director) EndRefusal(address string) {
	if !d.RefusesAll(address) {
		return
	}
	d.publish(refusing+address, "")
	d.o.Log.Info().Str("server", address).Msg("a backend accepts recipients again")
}

// DismissRefusal ends a verdict for an administrator, in the manner of Decide.
func (d *Director) DismissRefusal(ctx context.Context, address string) (missing []string, err error) {
	return d.Decide(ctx, refusing+address, dismissed)
}

// publish is Decide for a node's own finding. It applies at once, even on a full disk.
func (d *Director) publish(key, value string) {
	decision := Decision{Key: key, Value: value, By: d.self, At: time.Now().UTC()}
	if last := d.o.Decisions.decision(key).At; !decision.At.After(last) { // the clock of another node may be ahead
		decision.At = last.Add(1)
	}
	d.o.Decisions.merge([]Decision{decision})

	d.mu.Lock()
	defer d.mu.Unlock()
	d.start(func(ctx context.Context) { d.announce(ctx, nodemsg.Decision, decision) })
	d.start(func(context.Context) {
		if err := d.o.Decisions.save(); err != nil {
			d.o.Log.Warn().Err(err).Msg("cannot save the verdict about a backend")
		}
	})
}
