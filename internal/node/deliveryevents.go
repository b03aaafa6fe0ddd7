package node

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/events/newmail"
	"github.com/starling-mail/starling/internal/events/webhook"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/lmtp"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// deliveryEvents publishes an event for each delivery to a backend that a webhook or a listener wants.
type deliveryEvents struct {
	webhooks     []config.Webhook // only those for deliveries
	hasListeners func() bool
	record       mailstore.Publish     // queues events for webhooks, without waiting
	flush        func(context.Context) // waits until they are stored
	publish      mailstore.Publish
}

func (n *clusterStage) newDeliveryEvents(c *config.Config) *deliveryEvents {
	ignoresDeliveries := func(w config.Webhook) bool { return !namesKind(&w, webhook.KindDelivery) }
	return &deliveryEvents{
		webhooks:     slices.DeleteFunc(slices.Clone(c.Webhooks), ignoresDeliveries),
		hasListeners: n.hasListeners,
		record:       n.recorder.Record,
		flush:        n.recorder.Flush,
		publish:      n.bus.Publish,
	}
}

// observe makes the delivery on a route an event, if anybody wants it.
func (d *deliveryEvents) observe(r *lmtp.Route) {
	owner := &r.Owner
	forWebhooks := slices.ContainsFunc(d.webhooks, func(w config.Webhook) bool { return w.Wants(owner.Name) })
	if !forWebhooks && !d.hasListeners() {
		return
	}
	if forWebhooks {
		r.Flush = d.flush // the MTA will not repeat the mail
	}
	r.Delivered = func(size int64, summarize func() (message.Summary, error)) {
		now := time.Now().UTC().Truncate(time.Microsecond) // as other nodes get it
		e := mailbox.Event{
			Kind:     mailbox.EventDelivered,
			Account:  owner.Account,
			UserName: owner.Name,
			Delivery: &mailbox.Delivery{ID: mailbox.NewID().String(), Time: now, Size: size},
		}
		if forWebhooks {
			description := d.describe(e, summarize)
			d.record([]mailbox.Event{newmail.WithDeliveryReport(e, description)})
		}
		d.publish([]mailbox.Event{e})
	}
}

// describe returns the description of a delivered message, or nil if no webhook wants it.
func (d *deliveryEvents) describe(e mailbox.Event, summarize func() (message.Summary, error)) *newmail.Message {
	wanted := slices.ContainsFunc(d.webhooks, func(w config.Webhook) bool { return w.Describe && w.Wants(e.UserName) })
	if !wanted {
		return nil
	}
	summary, err := summarize()
	return &newmail.Message{
		Arrived:  true,
		Missing:  err != nil,
		Received: e.Delivery.Time,
		Size:     e.Delivery.Size,
		Summary:  summary,
	}
}

// namesKind reports whether a webhook lists a kind, or the part before its dot.
func namesKind(w *config.Webhook, kind string) bool {
	family, _, _ := strings.Cut(kind, ".")
	return slices.Contains(w.Kinds, kind) || slices.Contains(w.Kinds, family)
}
