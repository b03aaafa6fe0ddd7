package sieve

import (
	"cmp"
	"slices"
)

// uriSteps is the cost of parsing one byte of a URI, which may be a list of short addresses.
const uriSteps = 30

var importances = map[string]int{"1": 1, "2": 2, "": 2, "3": 3}

const invalidImportance = `the importance %.40q is none of "1", "2" and "3"`

// notify compiles the action of RFC 5435 §3.
func (c *compiler) notify(a *arguments) command {
	from := a.from()
	importance := a.tagString("importance")
	if importance.isConstant() && importances[importance.written] == 0 {
		c.fail(invalidImportance, importance.written)
	}
	a.tagList("options") // mailto defines none (RFC 5436 §2.5)
	subject := a.tagString("message")
	method := c.notifyMethod(a.string("method"))

	return func(r *run) {
		uri := method(r)
		level := r.expand(importance)
		if importances[level] == 0 {
			r.fail(invalidImportance, level)
		}
		n := Notification{
			From:       r.expand(from),
			Subject:    cmp.Or(r.expand(subject), uri.subject),
			Body:       uri.body,
			Importance: importances[level],
			Origin:     r.origin(),
		}
		r.addNotification(n, uri)
	}
}

// notifyMethod compiles the URI of notify. If the script itself names the recipients, then text
// from the mail in the subject or the body cannot add others.
func (c *compiler) notifyMethod(uri template) func(*run) mailto {
	targets := &c.script.description.Notifications
	if !hasFixedRecipients(uri) {
		describe(c, targets, Target{Address: uri.written, Variable: true})
		return func(r *run) mailto {
			parsed, err := parseMailto(r.expandURI(uri))
			if err != nil {
				r.fail("%v", err)
			}
			return parsed
		}
	}

	fixed, err := parseMailto(uri.written)
	c.check(err)
	for _, address := range slices.Concat(fixed.to, fixed.cc) {
		c.script.memory += stringMemory
		describe(c, targets, Target{Address: address})
	}
	return func(r *run) mailto {
		fields, _ := splitMailto(r.expandURI(uri)) // the scheme is constant
		parsed := mailtoTexts(fields)
		parsed.to = fixed.to
		parsed.cc = fixed.cc
		return parsed
	}
}

// expandURI is expand with the cost of parsing the result.
func (r *run) expandURI(uri template) string {
	text := r.expand(uri)
	if len(text) > MaxScriptSize {
		r.fail("the URI is too long")
	}
	if !r.spend(addressSteps + len(text)*uriSteps) {
		return ""
	}
	return text
}

// addNotification adds n for the recipients of uri that have no notification yet (RFC 5436 §2.7).
func (r *run) addNotification(n Notification, uri mailto) {
	notified := r.result.notified()
	for i, address := range slices.Concat(uri.to, uri.cc) {
		// One address above the limit is enough for the error.
		if len(notified) > MaxRecipients || containsAddress(notified, address) {
			continue
		}
		notified = append(notified, address)
		if i < len(uri.to) {
			n.To = append(n.To, address)
		} else {
			n.Cc = append(n.Cc, address)
		}
	}
	if n.To != nil || n.Cc != nil {
		r.result.Notifications = append(r.result.Notifications, n)
	}
	r.checkRecipients()
}

// notified returns the recipients of all notifications.
func (result *Result) notified() []string {
	var addresses []string
	for _, n := range result.Notifications {
		addresses = append(addresses, n.To...)
		addresses = append(addresses, n.Cc...)
	}
	return addresses
}

func (r *run) isValidMethod(uri template) bool {
	_, err := parseMailto(r.expandURI(uri))
	return err == nil
}

// validNotifyMethod compiles the test of RFC 5435 §4.
func (c *compiler) validNotifyMethod(a *arguments) test {
	uris := a.list("URIs")
	return func(r *run) bool {
		for _, uri := range uris {
			if !r.isValidMethod(uri) {
				return false
			}
		}
		return true
	}
}

// notifyMethodCapability compiles the test of RFC 5435 §5.
func (c *compiler) notifyMethodCapability(a *arguments) test {
	m := a.matcher()
	uri := a.string("URI")
	capability := a.string("capability")
	a.keys(m)
	return func(r *run) bool {
		if !r.isValidMethod(uri) || lower(r.expand(capability)) != "online" {
			return false
		}
		return m.testOne(r, "maybe") // RFC 5436 §2.2
	}
}
