package upstream

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
)

// Items that a client can request, apart from sections. The items before cachedItems can be cached.
const (
	itemEnvelope = iota
	itemBody
	itemBodyStructure
	itemSize
	itemInternalDate
	cachedItems // number of cacheable items
	itemEmailID = iota - 1
	itemThreadID
	itemSaveDate
	itemPreview
	namedItems
)

var itemNames = [namedItems]string{
	itemEnvelope:      "ENVELOPE",
	itemBody:          "BODY",
	itemBodyStructure: "BODYSTRUCTURE",
	itemSize:          "RFC822.SIZE",
	itemInternalDate:  "INTERNALDATE",
	itemEmailID:       "EMAILID",
	itemThreadID:      "THREADID",
	itemSaveDate:      "SAVEDATE",
	itemPreview:       "PREVIEW",
}

// A request has the items that a client has requested. Each has a slot: first come the named items,
// then the others, then the sections.
type request struct {
	text     string // the items, as sent to the server
	rest     string // the part of text with the others and the sections
	count    int    // of the requested items
	named    [namedItems]bool
	sections []imapwire.FetchSection
	names    []string // of the sections, as a response would have them
	others   []string // items that Starling does not know

	spelled map[string]string // sectionKey of each spelling so far
}

// maxSpelled limits the entries of request.spelled beyond two for each section. Normally a server
// always writes a name in the same way.
const maxSpelled = 64

func newRequest(items *imapwire.FetchItems) *request {
	q := &request{
		sections: items.Sections,
		others:   items.Others,
		names:    make([]string, len(items.Sections)),
		count:    len(items.Sections) + len(items.Others),
		named: [namedItems]bool{
			itemEnvelope:      items.Envelope,
			itemBody:          items.Body,
			itemBodyStructure: items.BodyStructure,
			itemSize:          items.Size,
			itemInternalDate:  items.InternalDate,
			itemEmailID:       items.EmailID,
			itemThreadID:      items.ThreadID,
			itemSaveDate:      items.SaveDate,
			itemPreview:       items.Preview,
		},
	}
	// Request the UID first. Servers usually send the items in the order of the request, so the
	// message is then known before the other items arrive.
	e := imapwire.Encoder{Buf: append(make([]byte, 0, 128), "UID"...)}
	for i, name := range itemNames {
		if q.named[i] {
			e.SP()
			e.Raw(name)
			q.count++
		}
	}
	if items.PreviewLazy { // PREVIEW is the last of itemNames
		e.Raw(" (LAZY)")
	}
	rest := len(e.Buf)
	for _, name := range items.Others {
		e.SP()
		e.Raw(name)
	}
	for i := range items.Sections {
		s := plainSection(&items.Sections[i])
		start := len(e.Buf)
		e.SectionName(&s)
		q.names[i] = string(e.Buf[start:])
		e.Buf = e.Buf[:start]
		e.SP()
		appendSection(&e, &s)
	}
	q.text = string(e.Buf)
	q.rest = q.text[rest:]
	return q
}

// cacheable reports whether the cache may have all requested items.
func (q *request) cacheable() bool {
	return q.count > 0 && len(q.sections)+len(q.others) == 0 && !slices.Contains(q.named[cachedItems:], true)
}

// firstSection returns the slot of the first section.
func (q *request) firstSection() int { return namedItems + len(q.others) }

// slot returns the slot of the item with the name that the server has sent. It returns -1 if the item
// was not requested, or if got has its slot. Partial sections that differ only in size, such as
// BODY[]<0.5> and BODY[]<0.9>, have the same name in responses. They arrive in the order of the
// request.
func (q *request) slot(name string, got []bool) int {
	if n := slices.Index(itemNames[:], name); n >= 0 && q.named[n] && !got[n] {
		return n
	}
	for i, other := range q.others {
		if other == name && !got[namedItems+i] {
			return namedItems + i
		}
	}
	if !strings.Contains(name, "[") && !strings.HasPrefix(name, "RFC822") {
		return -1
	}
	if n := q.firstSection(); len(q.names) == 1 && !got[n] && strings.EqualFold(q.names[0], name) {
		return n // the usual case needs no keys
	}
	return q.sectionSlot(q.key(name), got)
}

// sectionSlot is slot for the section with this key.
func (q *request) sectionSlot(key string, got []bool) int {
	similar := -1 // servers add or omit the origin 0
	requested := false
	for i, name := range q.names {
		n, k := q.firstSection()+i, q.key(name)
		switch {
		case k == key && !got[n]:
			return n
		case k == key:
			requested = true
		case similar < 0 && !got[n] && strings.TrimSuffix(k, "<0>") == strings.TrimSuffix(key, "<0>"):
			similar = n
		}
	}
	if requested {
		return -1
	}
	return similar
}

// key returns sectionKey(name), which it computes only once for each spelling.
func (q *request) key(name string) string {
	key, ok := q.spelled[name]
	if !ok {
		key = sectionKey(name)
		if q.spelled == nil || len(q.spelled) >= maxSpelled+2*len(q.names) {
			q.spelled = map[string]string{}
		}
		q.spelled[name] = key
	}
	return key
}

// everyMessageHas reports whether a section belongs to the message itself, and not to a part that
// may be missing.
func everyMessageHas(s *imapwire.FetchSection) bool {
	return len(s.Part) == 0 && s.Kind != imapwire.SectionBinarySize
}

// plainSection replaces the RFC822 items by the equivalent sections (RFC 3501 §6.4.5). It also
// removes names of header fields that no message can have, since some servers would reject them.
func plainSection(s *imapwire.FetchSection) imapwire.FetchSection {
	p := *s
	switch s.Kind {
	case imapwire.SectionRFC822:
		p = imapwire.FetchSection{}
	case imapwire.SectionRFC822Header:
		p = imapwire.FetchSection{Specifier: imap.PartSpecifierHeader}
	case imapwire.SectionRFC822Text:
		p = imapwire.FetchSection{Specifier: imap.PartSpecifierText}
	}
	p.HeaderFields, p.HeaderFieldsNot = fields(p.HeaderFields), fields(p.HeaderFieldsNot)
	return p
}

// noField is a header field that no message has. It replaces a list without valid names, because
// the list must not be empty.
const noField = "X-Starling-No-Such-Field"

func fields(list []string) []string {
	const maxLine = 998 // RFC 5322 §2.1.1
	oddChar := func(r rune) bool { return r <= ' ' || r >= 0x7f || strings.ContainsRune(`"\():[]<>{}`, r) }
	odd := func(f string) bool { return len(f) > maxLine || strings.ContainsFunc(f, oddChar) }
	if !slices.ContainsFunc(list, odd) {
		return list
	}
	list = slices.DeleteFunc(slices.Clone(list), odd)
	if len(list) == 0 {
		list = []string{noField}
	}
	return list
}

// appendSection appends the request for a section, with PEEK, so that it does not set \Seen.
func appendSection(e *imapwire.Encoder, s *imapwire.FetchSection) {
	start := len(e.Buf)
	named := *s
	named.Partial = nil
	e.SectionName(&named)
	if s.Kind != imapwire.SectionBinarySize {
		at := start + bytes.IndexByte(e.Buf[start:], '[')
		e.Buf = slices.Insert(e.Buf, at, []byte(".PEEK")...)
	}
	if p := s.Partial; p != nil {
		e.Buf = fmt.Appendf(e.Buf, "<%d.%d>", p.Offset, p.Size)
	}
}

// sectionKey returns the same key for all spellings of a section's name. Servers differ in case,
// quotes, spaces and the order of header fields.
func sectionKey(name string) string {
	switch strings.ToUpper(name) { // some servers answer with these names
	case "RFC822":
		return "BODY[]"
	case "RFC822.HEADER":
		return "BODY[HEADER]"
	case "RFC822.TEXT":
		return "BODY[TEXT]"
	}
	open := strings.IndexByte(name, '(')
	end := strings.LastIndexByte(name, ')')
	if open < 0 || end < open {
		return strings.ToUpper(strings.ReplaceAll(name, " ", ""))
	}
	list := strings.Fields(strings.ToUpper(strings.ReplaceAll(name[open+1:end], `"`, " ")))
	slices.Sort(list)
	list = slices.Compact(list)
	head := strings.Join(strings.Fields(name[:open]), "")
	return strings.ToUpper(head) + "(" + strings.Join(list, " ") + ")" + strings.Join(strings.Fields(name[end+1:]), "")
}
