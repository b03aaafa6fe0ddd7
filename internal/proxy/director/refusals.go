package director

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/peers/nodemsg"
)

// refusing begins the key of the decision about the LMTP server with an address. Nodes make this decision
// themselves. Older ones pass it on without reading it.
const refusing = "refusing "

// dismissed is the value of that decision after an administrator has ended it.
const dismissed = "dismissed"

// A Refusal is the verdict that an LMTP server refuses all recipients. All nodes share it, since an MTA offers
// deferred mail to the next node at once. It outlives a restart.
type Refusal struct {
	Recipients []string `json:"recipients"` // who have got mail there, and were refused in a callout
	Reply      string   `json:"reply"`
}

// RefusesAll reports whether there is a Refusal for the LMTP server with an address.
func (d *Director) RefusesAll(address string) bool {
	value := d.o.Decisions.Get(refusing + address)
	return value != "" && value != dismissed
}

// Refusals returns the present verdicts by address, and a channel that closes when they may have changed.
func (d *Director) Refusals() (map[string]Refusal, <-chan struct{}) {
	changed := d.o.Decisions.Changed()
	refusals := make(map[string]Refusal)
	for _, decision := range d.o.Decisions.unsorted() {
		address, matches := strings.CutPrefix(decision.Key, refusing)
		var r Refusal
		if matches && json.Unmarshal([]byte(decision.Value), &r) == nil {
			refusals[address] = r
		}
	}
	return refusals, changed
}

// BeginRefusal gives all nodes a verdict, unless they have one.
func (d *Director) BeginRefusal(address string, r Refusal) {
	if d.RefusesAll(address) {
		return
	}
	value, _ := json.Marshal(r) // strings cannot fail
	d.publish(refusing+address, string(value))
	d.o.Log.Error().Str("server", address).Str("reply", r.Reply).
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

// RefusalDismissed returns when an administrator has ended the last verdict, or the zero time. Recipients
// who have got no mail since then must not cause the next one.
func (d *Director) RefusalDismissed(address string) time.Time {
	decision := d.o.Decisions.on(refusing + address)
	if decision.Value != dismissed {
		return time.Time{}
	}
	return decision.At
}

// publish is Decide for a node's own finding. It applies at once, even on a full disk.
func (d *Director) publish(key, value string) {
	decision := Decision{Key: key, Value: value, By: d.self, At: time.Now().UTC()}
	if last := d.o.Decisions.on(key).At; !decision.At.After(last) { // the clock of another node may be ahead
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
