package message

import (
	"cmp"
	"slices"
	"strings"
	"time"
	"unicode"
)

// A Summary describes a mail for people and for other programs. All texts are decoded, and on one
// line.
type Summary struct {
	From        Contact      `json:"from,omitzero"`
	To          []Contact    `json:"to,omitempty"`
	Cc          []Contact    `json:"cc,omitempty"`
	Subject     string       `json:"subject"`
	Date        time.Time    `json:"date,omitzero"`
	MessageID   string       `json:"message_id,omitempty"` // without angle brackets
	Preview     string       `json:"preview"`
	Attachments []Attachment `json:"attachments,omitempty"`
}

// A Contact is a sender or a recipient.
type Contact struct {
	Name    string `json:"name,omitempty"`
	Address string `json:"address"`
}

// An Attachment is a part that has a file name, or is marked as an attachment.
type Attachment struct {
	Name string `json:"name,omitempty"`
	Type string `json:"type"`
	Size int64  `json:"size"` // in its transfer encoding
}

// Limits of a Summary: the members of each list, and the octets of a name or an address.
const maxListed, maxName = 100, 320

// Summary returns the Summary of m, which shares no memory with m.
func (m *Message) Summary() Summary {
	raw := m.Root.rawHeaderCharset()
	s := Summary{
		To:          m.contacts(EnvelopeTo, raw),
		Cc:          m.contacts(EnvelopeCc, raw),
		Subject:     withoutControls(m.subjectIn(raw)),
		MessageID:   shortName(m.MessageID),
		Preview:     m.Preview,
		Attachments: m.Root.appendAttachments(nil, raw),
	}
	if from := m.contacts(EnvelopeFrom, raw); len(from) > 0 {
		// In "Doe, John <j@x.org>" without quotes, the first member is no address.
		s.From = from[max(0, slices.IndexFunc(from, func(c Contact) bool { return strings.Contains(c.Address, "@") }))]
	}
	if _, err := m.Date.MarshalText(); err == nil { // JSON has no form for some years and zones
		s.Date = m.Date
	}
	return s
}

func shortName(s string) string {
	return withoutControls(strings.ToValidUTF8(s[:min(len(s), maxName)], ""))
}

// withoutControls replaces control characters by spaces, since a terminal would obey them.
func withoutControls(s string) string {
	return strings.Join(strings.FieldsFunc(s, unicode.IsControl), " ")
}

// contacts returns the addresses in a member of the ENVELOPE, without the names of groups.
func (m *Message) contacts(member int, raw charset) (list []Contact) {
	r := addressesOf(m.Envelope, member)
	for a, ok := r.address(); ok && len(list) < maxListed; a, ok = r.address() {
		if a.Host != nil {
			address := strings.TrimSuffix(string(a.Mailbox)+"@"+string(a.Host), "@")
			list = append(list, Contact{shortName(raw.decodeHeader(string(a.Name))), shortName(address)})
		}
	}
	return list
}

// appendAttachments appends the attachments in p, but none within an attached mail.
func (p *Part) appendAttachments(list []Attachment, raw charset) []Attachment {
	if p.IsMultipart() {
		for _, child := range p.Children {
			list = child.appendAttachments(list, raw)
		}
		return list
	}
	if !p.isAttachment() || len(list) == maxListed {
		return list
	}
	return append(list, Attachment{shortName(p.fileName(raw)), shortName(p.Type + "/" + p.Subtype), p.Body().Len()})
}

func (p *Part) isAttachment() bool {
	return p.Disposition == "attachment" || p.fileName(charsetNamed("")) != ""
}

func (p *Part) fileName(raw charset) string {
	return cmp.Or(paramText(p.DispositionParams, "filename", raw), paramText(p.Params, "name", raw))
}

// paramText returns the decoded value of a parameter. The forms of RFC 2231 come first.
func paramText(params []Param, name string, raw charset) string {
	var sections []section
	plain := ""
	for _, p := range params {
		if s, ok := sectionOf(p); ok && s.name == name {
			sections = append(sections, s)
		} else if s.name == name {
			plain = p.Value
		}
	}
	slices.SortStableFunc(sections, func(a, b section) int { return cmp.Compare(a.number, b.number) })
	return cmp.Or(strings.Join(strings.Fields(joinSections(sections)), " "), raw.decodeHeader(plain))
}
