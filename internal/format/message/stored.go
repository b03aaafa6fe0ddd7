package message

import (
	"encoding/binary"
	"errors"
	"math"
	"time"
)

// ErrCorrupt is returned for bytes that are not a stored Message.
var ErrCorrupt = errors.New("message: corrupt stored structure")

// storedVersion is the first octet of the stored form.
const storedVersion = 1

// Flags of a Message in the stored form.
const (
	hasNUL = 1 << iota
	hasDate
)

// Flags of a Part in the stored form: the optional fields that follow.
const (
	hasParams = 1 << iota
	hasID
	hasDescription
	hasDisposition
	hasLanguage
	hasLocation
	hasMD5
	hasChildren
)

// AppendBinary appends the stored form of m to dst. It is compact and versioned; [Decode] reads it.
func (m *Message) AppendBinary(dst []byte) []byte {
	var flags byte
	if m.HasNUL {
		flags |= hasNUL
	}
	if !m.Date.IsZero() {
		flags |= hasDate
	}
	dst = append(dst, storedVersion, flags)
	dst = appendText(dst, m.Envelope)
	dst = binary.AppendUvarint(dst, uint64(m.Size))
	if !m.Date.IsZero() {
		_, offset := m.Date.Zone()
		dst = binary.AppendVarint(dst, m.Date.Unix())
		dst = binary.AppendVarint(dst, int64(offset))
	}
	dst = appendText(dst, m.MessageID)
	dst = appendTexts(dst, m.InReplyTo)
	dst = appendTexts(dst, m.References)
	dst = appendText(dst, m.Subject)
	dst = appendText(dst, m.Preview)
	return m.Root.appendBinary(dst, 0)
}

// appendBinary appends the part. It stores each offset of the part as the distance from the offset
// before it. The first distance counts from base.
func (p *Part) appendBinary(dst []byte, base int64) []byte {
	var flags byte
	set := func(bit byte, present bool) {
		if present {
			flags |= bit
		}
	}
	set(hasParams, len(p.Params) > 0)
	set(hasID, p.ID != "")
	set(hasDescription, p.Description != "")
	set(hasDisposition, p.Disposition != "")
	set(hasLanguage, len(p.Language) > 0)
	set(hasLocation, p.Location != "")
	set(hasMD5, p.MD5 != "")
	set(hasChildren, len(p.Children) > 0)

	dst = append(dst, flags)
	dst = appendText(dst, p.Type)
	dst = appendText(dst, p.Subtype)
	dst = appendText(dst, p.Encoding)
	dst = binary.AppendUvarint(dst, uint64(p.HeaderStart-base))
	dst = binary.AppendUvarint(dst, uint64(p.BodyStart-p.HeaderStart))
	dst = binary.AppendUvarint(dst, uint64(p.End-p.BodyStart))
	dst = binary.AppendUvarint(dst, uint64(p.Lines))
	if flags&hasParams != 0 {
		dst = appendParamsBinary(dst, p.Params)
	}
	if flags&hasID != 0 {
		dst = appendText(dst, p.ID)
	}
	if flags&hasDescription != 0 {
		dst = appendText(dst, p.Description)
	}
	if flags&hasDisposition != 0 {
		dst = appendText(dst, p.Disposition)
		dst = appendParamsBinary(dst, p.DispositionParams)
	}
	if flags&hasLanguage != 0 {
		dst = appendTexts(dst, p.Language)
	}
	if flags&hasLocation != 0 {
		dst = appendText(dst, p.Location)
	}
	if flags&hasMD5 != 0 {
		dst = appendText(dst, p.MD5)
	}
	if flags&hasChildren == 0 {
		return dst
	}
	if p.IsMessage() {
		dst = appendText(dst, p.Envelope)
	}
	dst = binary.AppendUvarint(dst, uint64(len(p.Children)))
	at := p.BodyStart
	for _, c := range p.Children {
		dst = c.appendBinary(dst, at)
		at = c.End
	}
	return dst
}

func appendText[T string | []byte](dst []byte, s T) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(s)))
	return append(dst, s...)
}

func appendTexts(dst []byte, list []string) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(list)))
	for _, s := range list {
		dst = appendText(dst, s)
	}
	return dst
}

func appendParamsBinary(dst []byte, params []Param) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(params)))
	for _, q := range params {
		dst = appendText(dst, q.Name)
		dst = appendText(dst, q.Value)
	}
	return dst
}

// Decode reads a stored Message. Its Envelopes share memory with b, so b must not be changed
// afterwards. The only error is [ErrCorrupt]. Decode accepts any bytes: it allocates no more than a
// multiple of their length, and all ranges in its result are nested and in bounds. It does not
// check Envelopes.
func Decode(b []byte) (*Message, error) {
	d := decoder{b: b, s: string(b), parts: len(b) / minPart}
	m := new(Message)
	flags, envelope := d.preamble()
	m.HasNUL = flags&hasNUL != 0
	m.Envelope = envelope
	m.Size = d.length()
	if flags&hasDate != 0 {
		unix, offset := d.varint(), d.varint()
		if offset <= -maxZone || offset >= maxZone || unix < minUnix || unix > maxUnix {
			return nil, ErrCorrupt
		}
		m.Date = time.Unix(unix, 0).In(zone(int(offset)))
	}
	m.MessageID = d.text()
	m.InReplyTo = d.texts()
	m.References = d.texts()
	m.Subject = d.text()
	m.Preview = d.text()
	d.part(&m.Root, 0, m.Size, maxDepth+1)
	if d.failed || d.at != len(b) || m.Root.HeaderStart != 0 || m.Root.End != m.Size {
		return nil, ErrCorrupt
	}
	return m, nil
}

// DecodeEnvelope returns only the Envelope of a stored Message, without allocating memory. It
// shares memory with b.
func DecodeEnvelope(b []byte) ([]byte, error) {
	d := decoder{b: b}
	_, envelope := d.preamble()
	if d.failed {
		return nil, ErrCorrupt
	}
	return envelope, nil
}

// DecodePreview returns only the Preview of a stored Message, without allocating memory. It shares
// memory with b.
func DecodePreview(b []byte) ([]byte, error) {
	d := decoder{b: b}
	preview := d.skipToRoot()
	if d.failed {
		return nil, ErrCorrupt
	}
	return preview, nil
}

// DecodeHeaderSize returns only the size of a stored Message's header, with its blank line, without
// allocating memory.
func DecodeHeaderSize(b []byte) (int64, error) {
	d := decoder{b: b}
	d.skipToRoot()
	d.octet()     // flags
	for range 3 { // type, subtype and encoding
		d.bytes()
	}
	start := d.length()
	size := d.length()
	if d.failed || start != 0 {
		return 0, ErrCorrupt
	}
	return size, nil
}

// skipToRoot reads all that precedes the root part, and returns the last of it: the preview.
func (d *decoder) skipToRoot() (preview []byte) {
	flags, _ := d.preamble()
	d.length() // size
	if flags&hasDate != 0 {
		d.varint()
		d.varint()
	}
	d.bytes()     // message ID
	for range 2 { // In-Reply-To and References
		for range d.count(1) {
			d.bytes()
		}
	}
	d.bytes() // subject
	return d.bytes()
}

// A decoder reads the stored form. After a failure it returns zero values.
type decoder struct {
	b      []byte
	s      string // a copy of b, which all decoded strings share
	at     int
	parts  int // upper limit of the parts still to come, at all depths together
	failed bool
}

func (d *decoder) fail() {
	d.failed = true
	d.at = len(d.b)
}

func (d *decoder) octet() byte {
	if d.at >= len(d.b) {
		d.fail()
		return 0
	}
	d.at++
	return d.b[d.at-1]
}

func (d *decoder) uvarint() uint64 {
	v, n := binary.Uvarint(d.b[d.at:])
	if n <= 0 {
		d.fail()
		return 0
	}
	d.at += n
	return v
}

func (d *decoder) varint() int64 {
	v, n := binary.Varint(d.b[d.at:])
	if n <= 0 {
		d.fail()
		return 0
	}
	d.at += n
	return v
}

// length reads a number of octets or lines. It fails for huge numbers, so that a few lengths can be
// added without overflow.
func (d *decoder) length() int64 {
	v := d.uvarint()
	if v > math.MaxInt64/4 {
		d.fail()
		return 0
	}
	return int64(v)
}

// count reads the number of items that follow. It fails if there is no room for them: each item has
// at least size octets.
func (d *decoder) count(size int) int {
	v := d.uvarint()
	if v > uint64((len(d.b)-d.at)/size) {
		d.fail()
		return 0
	}
	return int(v)
}

func (d *decoder) bytes() []byte {
	n := d.count(1)
	d.at += n
	return d.b[d.at-n : d.at : d.at]
}

func (d *decoder) text() string {
	n := d.count(1)
	if n == 0 {
		return ""
	}
	d.at += n
	return d.s[d.at-n : d.at]
}

func (d *decoder) texts() []string {
	n := d.count(1)
	if n == 0 {
		return nil
	}
	list := make([]string, n)
	for i := range list {
		list[i] = d.text()
	}
	return list
}

func (d *decoder) params() []Param {
	n := d.count(2)
	if n == 0 {
		return nil
	}
	params := make([]Param, n)
	for i := range params {
		params[i] = Param{d.text(), d.text()}
	}
	return params
}

// preamble reads the start of the stored form: version, flags and envelope. The envelope comes
// first so that it can be read alone.
func (d *decoder) preamble() (flags byte, envelope []byte) {
	if d.octet() != storedVersion {
		d.fail()
	}
	flags = d.octet()
	if flags&^(hasNUL|hasDate) != 0 {
		d.fail()
	}
	return flags, d.bytes()
}

// minPart is the smallest size of a stored Part in octets: flags, three texts and four numbers.
const minPart = 8

// part reads a part, which must lie between the offsets base and limit.
func (d *decoder) part(p *Part, base, limit int64, depth int) {
	flags := d.octet()
	p.Type, p.Subtype, p.Encoding = d.text(), d.text(), d.text()
	p.HeaderStart = base + d.length()
	p.BodyStart = p.HeaderStart + d.length()
	p.End = p.BodyStart + d.length()
	p.Lines = d.length()
	if p.HeaderStart > limit || p.BodyStart > limit || p.End > limit || p.Lines > p.End-p.BodyStart || depth == 0 || d.failed {
		d.fail()
		return
	}
	if flags&hasParams != 0 {
		p.Params = d.params()
	}
	if flags&hasID != 0 {
		p.ID = d.text()
	}
	if flags&hasDescription != 0 {
		p.Description = d.text()
	}
	if flags&hasDisposition != 0 {
		p.Disposition = d.text()
		p.DispositionParams = d.params()
	}
	if flags&hasLanguage != 0 {
		p.Language = d.texts()
	}
	if flags&hasLocation != 0 {
		p.Location = d.text()
	}
	if flags&hasMD5 != 0 {
		p.MD5 = d.text()
	}

	isMessage, isMultipart := p.IsMessage(), p.IsMultipart()
	if (flags&hasChildren != 0) != (isMessage || isMultipart) {
		d.fail()
	}
	if flags&hasChildren == 0 || d.failed {
		return
	}
	if isMessage {
		p.Envelope = d.bytes()
	}
	n := d.count(minPart)
	d.parts -= n
	if d.parts < 0 || n == 0 || isMessage && n != 1 {
		d.fail()
		return
	}
	children := make([]Part, n)
	p.Children = make([]*Part, n)
	at := p.BodyStart
	for i := range children {
		d.part(&children[i], at, p.End, depth-1)
		if d.failed {
			return
		}
		p.Children[i] = &children[i]
		at = children[i].End
	}
}
