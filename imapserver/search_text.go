package imapserver

import (
	"bytes"
	"io"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/tracker"
	"github.com/starling-mail/starling/mailbox"
)

// maxHeader is how many bytes of a message's header are read to find fields in it. Later fields are
// ignored.
const maxHeader = message.MaxSearchedHeader

// A candidate is a message that may match. Its row is nil if the keys need only flags. The fields
// after row are read when a key needs them.
type candidate struct {
	*search
	tracker.FlagRow
	row     *mailstore.Row
	message *message.Message
	body    mailstore.Body

	envelope *message.EnvelopeText // nil: not read
	header   []byte                // nil: not read
	named    map[string][]byte     // header fields by name, kept because one SEARCH may compare Message-ID with hundreds of texts

	score, scores int // sum and number of the relevancies found by FUZZY keys
}

// structure decodes the MIME structure in the store's row.
func (m *candidate) structure() (*message.Message, error) {
	var err error
	if m.message == nil {
		m.message, err = message.Decode(m.row.Structure)
		if err != nil {
			return nil, &mailbox.Error{Kind: mailbox.Corrupt, Op: "search", Err: err}
		}
	}
	return m.message, nil
}

// readEnvelope sets m.envelope, unless an earlier key has done so.
func (m *candidate) readEnvelope() error {
	if m.envelope != nil {
		return nil
	}
	if err := m.checkDeadline(); err != nil {
		return err
	}
	parsed, err := m.structure()
	if err != nil {
		return err
	}
	m.envelope = &m.envelopeText
	m.envelope.Reset(parsed)
	return nil
}

// readHeader returns the header from the row, or else from the message's bytes.
func (m *candidate) readHeader() ([]byte, error) {
	if len(m.row.Header) > 0 {
		return m.row.Header, nil
	}
	parsed, err := m.structure()
	if err != nil {
		return nil, err
	}
	body, err := m.open()
	if err != nil {
		return nil, err
	}
	r := parsed.Root.Header()
	header := make([]byte, min(r.Len(), maxHeader))
	if _, err := body.ReadAt(header, r.Start); err != nil && err != io.EOF {
		return nil, unreadable(err)
	}
	return header, nil
}

// open opens the message's bytes.
func (m *candidate) open() (io.ReaderAt, error) {
	if m.body == nil {
		body, err := openBody(m.commands, m.store, m.box, m.row)
		if err != nil {
			return nil, err
		}
		m.body = body
	}
	return m.body, nil
}

// A readBody is a body that was read with its row.
type readBody struct{ *bytes.Reader }

func (readBody) Close() error { return nil }

func (m *candidate) close() {
	if m.body != nil {
		m.body.Close()
	}
}

// A hasText is a compiled key for an exact text.
type hasText struct {
	imapwire.SearchText
	*message.Matcher

	// attached has the messages whose attachments contain the text. Only the search index knows them.
	attached      imap.UIDSet
	askedAttached bool
}

func (x *hasText) match(m *candidate) (bool, error) {
	if x.SearchText.Envelope {
		if err := m.readEnvelope(); err != nil {
			return false, err
		}
		return x.EnvelopeText(m.envelope, x.Field), nil
	}
	if err := m.checkDeadline(); err != nil {
		return false, err
	}
	if m.buffers != x.Matcher {
		x.TakeBuffers(m.buffers)
		m.buffers = x.Matcher
	}
	if x.In == imapwire.InHeader {
		return x.matchHeader(m)
	}
	parsed, err := m.structure()
	if err != nil {
		return false, err
	}
	body, err := m.open()
	if err != nil {
		return false, err
	}
	ok, err := x.Matcher.Text(parsed, body, x.In == imapwire.InText)
	if err != nil {
		return false, unreadable(err)
	}
	return ok || x.inAttachments(m), nil
}

func (x *hasText) matchHeader(m *candidate) (bool, error) {
	if m.header == nil {
		header, err := m.readHeader()
		if err != nil {
			return false, err
		}
		m.header = header
		m.named = make(map[string][]byte)
	}
	fields, ok := m.named[x.Field]
	if !ok {
		fields = message.AppendFields(nil, m.header, x.Field)
		m.named[x.Field] = fields
	}
	return x.Header(fields, x.Field), nil
}

// inAttachments reports whether the text of x is in m's attachments. It asks the index once for
// each key. If the index fails, the search continues without attachments.
func (x *hasText) inAttachments(m *candidate) bool {
	index, ok := m.index.(mailstore.AttachmentSearcher)
	if !ok {
		return false
	}
	if !x.askedAttached {
		x.askedAttached = true
		var err error
		x.attached, err = index.Attachments(m.commands, m.box, allUIDs, x.SearchText.Text)
		if err != nil {
			m.indexFailed(err)
		}
	}
	return x.attached.Contains(m.UID)
}

// A fuzzyText is a text key after FUZZY: it matches similar words, too (RFC 6203 §3).
type fuzzyText struct {
	imapwire.SearchText
	*message.FuzzyMatcher
	areas []message.Area
	field []byte // the only header field that counts, in lower case; nil: all fields count
}

func newFuzzyText(k imapwire.SearchText) *fuzzyText {
	x := &fuzzyText{SearchText: k, FuzzyMatcher: message.NewFuzzyMatcher(k.Text)}
	switch {
	case k.Envelope:
		x.areas = []message.Area{message.InEnvelope}
	case k.In == imapwire.InHeader:
		x.areas = []message.Area{message.InHeader}
	case k.In == imapwire.InBody:
		x.areas = []message.Area{message.InBody, message.InEmbedded}
	default:
		x.areas = []message.Area{message.InBody, message.InEmbedded, message.InPart, message.InHeader}
	}
	if k.In == imapwire.InHeader {
		x.field = []byte(strings.ToLower(k.Field))
	}
	return x
}

func (x *fuzzyText) match(m *candidate) (bool, error) {
	if err := m.checkDeadline(); err != nil {
		return false, err
	}
	parsed, err := m.structure()
	if err != nil {
		return false, err
	}
	score := 0
	if x.SearchText.Envelope {
		score, err = x.Match(parsed, nil, x.areas, x.weight)
	} else {
		body, err := m.open()
		if err != nil {
			return false, err
		}
		score, err = x.Match(parsed, body, x.areas, x.weight)
		if err != nil {
			return false, unreadable(err)
		}
	}
	if score > 0 {
		m.score += score
		m.scores++
	}
	return score > 0, err
}

// weight returns how much a match in the given piece of a message counts. If the key names a header
// field, only this field counts. Otherwise the subject counts most, then correspondents, then the
// body. Other fields count least, because they are mostly for programs.
func (x *fuzzyText) weight(p message.Piece) message.Weight {
	switch {
	case x.field != nil:
		if bytes.Equal(p.Name, x.field) {
			return message.Weight{Relevance: 100}
		}
		return message.Weight{}
	case p.Area == message.InBody && x.In == imapwire.InBody:
		return message.Weight{Relevance: 90}
	case p.Area == message.InBody:
		return message.Weight{Relevance: 60}
	case p.Area != message.InHeader:
		return message.Weight{Relevance: 30, Exact: true}
	}
	switch string(p.Name) {
	case "subject":
		return message.Weight{Relevance: 100}
	case "from", "to", "cc", "bcc", "sender", "reply-to":
		return message.Weight{Relevance: 80}
	}
	return message.Weight{Relevance: 20, Exact: true}
}

// relevancy returns the relevancy of a candidate that has matched: the mean for its FUZZY keys.
func (m *candidate) relevancy() uint8 { return uint8(max(m.score/max(m.scores, 1), 1)) }

// fuzzyIndexKey converts k into a key for an index, with only exact texts. The new key matches all
// messages that k matches. The result is nil if k has no text that an index could find.
func fuzzyIndexKey(k imapwire.SearchText) imapwire.SearchKey {
	var and imapwire.SearchAnd
	for _, pieces := range message.NewFuzzyMatcher(k.Text).Pieces() {
		var or imapwire.SearchOr
		for _, piece := range pieces {
			exact := k
			exact.Text, exact.Fuzzy = piece, false
			or = append(or, exact)
		}
		if len(or) == 1 {
			and = append(and, or[0])
		} else {
			and = append(and, or)
		}
	}
	if len(and) == 0 {
		return nil
	}
	return and
}
