package config

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// EventBus configures the delivery of events on this node.
type EventBus struct {
	// How listeners are called. With `sync`, the publisher of a change waits until this node's
	// listeners have handled it. With `async`, they run in the background, and with `mixed`, each
	// listener chooses.
	Delivery string `toml:"delivery" default:"mixed" oneof:"mixed sync async"`
	// How many events may be queued for one asynchronous listener. If it falls further behind, its
	// queue is dropped and it is told of the loss.
	QueueLimit int `toml:"queue_limit" default:"1024" min:"1" max:"1000000"`
}

// Events configures the durable groups, which handle every event of the store (docs/guides/events.md).
type Events struct {
	// How long the store keeps events that a group has not handled yet. The group loses older ones.
	// The embedded store also limits them to 1 GiB, and keeps none while its disk is full.
	Backlog time.Duration `toml:"backlog" default:"30d" min:"1h" max:"3650d"`
	// How soon another node takes over the groups of a node that has crashed.
	Lease time.Duration `toml:"lease" default:"15s" min:"1s" max:"1h"`
	// For how many mailboxes a group handles events at the same time.
	Workers int `toml:"workers" default:"8" min:"1" max:"1000"`
	// How many times an event is attempted before it becomes a dead letter.
	Attempts int `toml:"attempts" default:"8" min:"1" max:"1000"`
	// The delay after the first failed attempt. It doubles with each further one.
	RetryBase time.Duration `toml:"retry_base" default:"1s" min:"10ms" max:"1h"`
	// The longest delay between two attempts. It cannot be less than `retry_base`.
	RetryMax time.Duration `toml:"retry_max" default:"1m" min:"10ms" max:"1d"`
	// How often each watched account is polled, to find mail for which no hint has arrived. At most
	// 100 accounts are polled per second.
	WatchInterval time.Duration `toml:"watch_interval" default:"5m" min:"1s" max:"1d"`
	// How many backend connections all watched accounts may use together. Each account reserves
	// three, or without NOTIFY, two plus one per mailbox name or pattern. Further accounts rely on
	// hints and polling.
	WatchConnections int `toml:"watch_connections" default:"400" min:"0" max:"1000000" decides:"yes"`
}

// A Webhook is an HTTP server that receives events.
type Webhook struct {
	// The webhook's name, made of lower-case letters, digits and hyphens. If you change it, the
	// webhook counts as new, and only receives events from then on.
	Name string `toml:"name" required:"yes"`
	// The URL to which events are posted. It must use HTTPS, unless the receiver is on this machine
	// or you set `insecure`.
	URL string `toml:"url" required:"yes"`
	// Whether plain HTTP to another machine is allowed, which sends the events unencrypted.
	Insecure bool `toml:"insecure"`
	// A PEM file with the CAs that are trusted to sign the receiver's certificate. If it is empty,
	// the system's CAs are used.
	CAFile string `toml:"ca_file" path:"yes" empty:"widens"`
	// The key with which requests are signed, and which the receiver needs too. Generate one with
	// `echo whsec_$(openssl rand -base64 32)`. With several keys, separated by white space, each
	// request has a signature for each key. See docs/guides/administration.md#change-a-secret.
	Secret string `toml:"secret" secret:"yes" required:"yes"` // see Keys
	// Additional HTTP headers for each request.
	Headers []WebhookHeader `toml:"headers"`
	// The kinds of events to send, such as `"messages.added"`, `"messages"` or `"mailbox.created"`.
	// An empty list selects all except `"delivery.accepted"`, which reports the mail that a proxy
	// passes on by LMTP. See docs/reference/webhooks.md#kinds.
	Kinds []string `toml:"kinds" empty:"widens"` // see WebhookKinds
	// The users whose events are sent, as patterns like those in `upstream.users`. An empty list
	// selects all users.
	Users []string `toml:"users" empty:"widens"` // see Wants
	// Whether each new message gets its own event, with its sender, recipients, subject and a
	// preview.
	Describe bool `toml:"describe"`
	// How long the receiver may take to answer a request.
	Timeout time.Duration `toml:"timeout" default:"10s" min:"100ms" max:"10m"`
	// Whether events wait for a receiver that is down, for up to `events.backlog`. That includes a
	// receiver that answers 401 or 404 to all events. Otherwise, each becomes a dead letter after
	// `events.attempts`.
	WaitForReceiver bool `toml:"wait_for_receiver"`
}

// A WebhookHeader is an additional header field of the requests.
type WebhookHeader struct {
	// The name of the header, such as `"Authorization"`.
	Name string `toml:"name" required:"yes"`
	// The value of the header. Use `env:` or `file:` to keep a token out of the configuration.
	Value string `toml:"value" secret:"yes"`
}

// Webhook.Secret is secretPrefix, followed by a key in base64. The key has minSecret to maxSecret
// bytes.
const (
	secretPrefix = "whsec_"
	minSecret    = 24 // bytes
	maxSecret    = 64
)

// Keys returns the keys in Secret. Each of them signs the requests.
func (w *Webhook) Keys() (keys [][]byte, _ error) {
	invalid := fmt.Errorf("allowed: %s and %d to %d random bytes in base64, as this prints: echo %[1]s$(openssl rand -base64 32)",
		secretPrefix, minSecret, maxSecret)
	// Only the prefix begins a key, because openssl breaks the line of a long one.
	joined := strings.Join(strings.Fields(w.Secret), "")
	texts, ok := strings.CutPrefix(joined, secretPrefix)
	if !ok {
		return nil, invalid
	}
	for text := range strings.SplitSeq(texts, secretPrefix) {
		key, err := base64.StdEncoding.DecodeString(text)
		if err != nil || len(key) < minSecret || len(key) > maxSecret {
			return nil, invalid
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// Wants reports whether the webhook gets the events of the user with this normalised name. The
// patterns in Users have the same form as those of Upstream.Users.
func (w *Webhook) Wants(name string) bool { return len(w.Users) == 0 || serves(w.Users, name) }

// WebhookKinds lists the kinds of events that a webhook can choose. A webhook can also choose the
// part before a dot, which means all kinds that begin with it.
func WebhookKinds() []string {
	return []string{
		"account.credentials", "account.quota", "account.quota_warning",
		"delivery.accepted",
		"mailbox.created", "mailbox.deleted", "mailbox.metadata", "mailbox.renamed", "mailbox.rights",
		"mailbox.subscribed", "mailbox.uidvalidity", "mailbox.unsubscribed",
		"messages.added", "messages.expunged", "messages.flags",
		"watch.failed", "watch.reset", "watch.started",
	}
}

func (d *decoder) checkWebhooks(c *Config) {
	seen := make(map[string]bool)
	for i := range c.Webhooks {
		w, key := &c.Webhooks[i], fmt.Sprintf("webhook[%d]", i)
		d.checkName(key+".name", w.Name, shortName, seen)
		d.report(key+".url", checkURL(w.URL, w.Insecure))
		_, err := w.Keys()
		d.report(key+".secret", err)
		for j, h := range w.Headers {
			d.checkHeader(fmt.Sprintf("%s.headers[%d]", key, j), h)
		}
		d.checkPatterns(c, key+".users", w.Users)
		for j, kind := range w.Kinds {
			selects := func(known string) bool { return known == kind || strings.HasPrefix(known, kind+".") }
			if !slices.ContainsFunc(WebhookKinds(), selects) {
				allowed := strings.Join(WebhookKinds(), ", ")
				d.fault(fmt.Sprintf("%s.kinds[%d]", key, j), "%q; allowed: %s, or the part before a dot", kind, allowed)
			}
		}
	}
}

// checkURL returns an error if mail data must not be sent to a URL. The error does not contain the
// URL, which may have a password.
func checkURL(address string, insecure bool) error {
	u, err := url.Parse(address)
	switch {
	case address == "":
		return errors.New("is missing")
	case err != nil || u.Hostname() == "" || u.Scheme != "https" && u.Scheme != "http":
		return errors.New("is no URL; allowed: https://host/path")
	case u.User != nil:
		return errors.New("has a user or password; send them in headers instead")
	case u.Scheme == "http" && !insecure && !isLoopback(u.Hostname()):
		return errors.New("sends mail data without encryption; allowed: https, or http to this machine, or insecure = true")
	}
	return nil
}

// redacted returns a wrong address for the text of a fault, without user, password and query.
func redacted(address string) string {
	if _, afterUser, hasUser := strings.CutLast(address, "@"); hasUser {
		address = "...@" + afterUser
	}
	address, _, _ = strings.Cut(address, "?")
	return address
}

var headerName = lazy.Regexp("^[A-Za-z0-9!#$%&'*+.^_`|~-]+$") // RFC 9110 §5.6.2

func (d *decoder) checkHeader(key string, h WebhookHeader) {
	if !headerName().MatchString(h.Name) || ownHeader(h.Name) {
		d.fault(key+".name", "%q; allowed: the name of a header that Starling does not set itself", h.Name)
	}
	if strings.ContainsFunc(h.Value, func(r rune) bool { return r < ' ' && r != '\t' || r == 0x7f }) {
		d.fault(key+".value", "has control characters")
	}
}

// ownHeader reports whether Starling sets the header field with this name itself.
func ownHeader(name string) bool {
	name = strings.ToLower(name)
	switch name {
	case "host", "connection", "content-type", "content-length", "transfer-encoding", "user-agent":
		return true
	}
	return strings.HasPrefix(name, "webhook-")
}
