package newmail

import (
	"encoding/json"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// A Delivery is a mailbox.EventDelivered in the feed, as mailbox.Event.Report. The format is permanent.
type Delivery struct {
	ID      string    `json:"id"`
	Time    time.Time `json:"time"`
	User    string    `json:"user"`
	Size    int64     `json:"size"`
	Message *Message  `json:"message,omitempty"` // nil unless a webhook wants descriptions
}

// WithDeliveryReport returns an EventDelivered that can be queued in the feed. m may be nil.
func WithDeliveryReport(e mailbox.Event, m *Message) mailbox.Event {
	d := Delivery{ID: e.Delivery.ID, Time: e.Delivery.Time, User: e.UserName, Size: e.Delivery.Size, Message: m}
	text, _ := json.Marshal(d) // a Summary has no date that JSON cannot express
	e.Report = string(text)
	return e
}

// DecodeDelivery returns the Delivery that e has queued. ok is false if e has none, or a damaged one.
func DecodeDelivery(e mailbox.Event) (d Delivery, ok bool) {
	if e.Kind != mailbox.EventDelivered {
		return Delivery{}, false
	}
	err := json.Unmarshal([]byte(e.Report), &d)
	return d, err == nil
}
