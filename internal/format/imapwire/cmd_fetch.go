package imapwire

import "github.com/emersion/go-imap/v2"

// A Fetch has the arguments of FETCH or UID FETCH (RFC 9051 §6.4.5).
type Fetch struct {
	Set   imap.NumSet
	Items FetchItems
	// ChangedSince is 0 for all messages (RFC 7162 §3.1.4.1).
	ChangedSince uint64
	// Vanished is set only for UID FETCH with ChangedSince (RFC 7162 §3.2.6).
	Vanished bool
	// Partial selects some of the messages, for UID FETCH only (RFC 9394 §3.3). Nil: all.
	Partial *Partial
}

// FetchItems has the requested items of FETCH. The response must repeat the names of the request.
// So FetchItems replaces imap.FetchOptions, which cannot distinguish BODY from BODYSTRUCTURE if
// both are requested, nor RFC822.HEADER from BODY[HEADER]. The caller refuses items of extensions
// that it does not offer.
type FetchItems struct {
	Flags         bool
	UID           bool
	InternalDate  bool
	Size          bool // RFC822.SIZE
	Envelope      bool
	Body          bool // BODY without a section: BODYSTRUCTURE without extension data
	BodyStructure bool
	ModSeq        bool // RFC 7162 §3.1.4.2
	EmailID       bool // RFC 8474 §5.3
	ThreadID      bool // RFC 8474 §5.3
	SaveDate      bool // RFC 8514
	Preview       bool // RFC 8970
	// PreviewLazy is set for PREVIEW (LAZY): the client wants no preview that takes long to make.
	PreviewLazy bool
	// Sections has the requested parts of the message's octets, in the client's order.
	Sections []FetchSection
	// Others has the names of unknown items, in upper case, if Decoder.PassOn is set.
	Others []string
}

// SectionKind is the FETCH item by which octets of a message are requested.
type SectionKind uint8

const (
	SectionBody         SectionKind = iota // BODY[...]
	SectionRFC822                          // RFC822: BODY[] by another name (RFC 3501 §6.4.5)
	SectionRFC822Header                    // RFC822.HEADER: BODY.PEEK[HEADER]
	SectionRFC822Text                      // RFC822.TEXT: BODY[TEXT]
	SectionBinary                          // BINARY[...]: decoded content (RFC 3516)
	SectionBinarySize                      // BINARY.SIZE[...]: only its size
)

// A FetchSection requests octets of a message. For every Kind, the embedded section selects these
// octets. For the binary kinds, only its fields Part, Partial and Peek are used. Part has at most
// 128 numbers.
type FetchSection struct {
	Kind SectionKind
	imap.FetchItemBodySection
}

// Limits of one FETCH.
const (
	maxFetchSections = 256
	maxPartDepth     = 128
	maxHeaderFields  = 1024
	maxFetchOthers   = 64
)

// Fetch reads the arguments of FETCH, or of UID FETCH if uid is set. For UID FETCH it also sets
// Items.UID, unless the response is UIDFETCH, which begins with the UID.
func (d *Decoder) Fetch(uid bool) (Fetch, error) {
	f := Fetch{Set: d.spSet(uid)}
	d.sp()
	if d.peek() == '(' {
		d.list(false, func() { d.fetchItem(&f.Items, false) })
	} else {
		d.fetchItem(&f.Items, true)
	}
	if d.more() {
		d.list(true, func() { d.fetchModifier(&f, uid) })
		if f.Vanished && f.ChangedSince == 0 {
			d.syntax("VANISHED needs CHANGEDSINCE")
		}
	}
	f.Items.UID = f.Items.UID || uid && !d.UIDOnly
	return f, d.End()
}

// fetchModifier reads one modifier.
func (d *Decoder) fetchModifier(f *Fetch, uid bool) {
	switch name := d.keyword(); {
	case name == "CHANGEDSINCE" && f.ChangedSince == 0:
		d.sp()
		// "The server MUST include the MODSEQ" (RFC 7162 §3.1.4.1).
		f.Items.ModSeq = true
		f.ChangedSince = d.modSeq(true)
	case name == "VANISHED" && uid:
		f.Vanished = true
	case name == "PARTIAL" && uid && f.Partial == nil:
		f.Partial = d.partialRange()
	default:
		d.syntax("unknown FETCH modifier")
	}
}

// isItemChar accepts ATOM-CHAR except "[", which begins a section.
func isItemChar(c byte) bool { return isAtomChar(c) && c != '[' }

// fetchItem reads one item, or a macro such as ALL if allowMacro is set. A macro must be the only
// item (RFC 9051 §6.4.5).
func (d *Decoder) fetchItem(f *FetchItems, allowMacro bool) {
	name := upper(d.take(isItemChar))
	if d.peek() == '[' {
		d.fetchSection(f, name)
		return
	}
	switch name {
	case "FLAGS":
		f.Flags = true
	case "UID":
		f.UID = true
	case "INTERNALDATE":
		f.InternalDate = true
	case "RFC822.SIZE":
		f.Size = true
	case "ENVELOPE":
		f.Envelope = true
	case "BODY":
		f.Body = true
	case "BODYSTRUCTURE":
		f.BodyStructure = true
	case "MODSEQ":
		f.ModSeq = true
	case "EMAILID":
		f.EmailID = true
	case "THREADID":
		f.ThreadID = true
	case "SAVEDATE":
		f.SaveDate = true
	case "PREVIEW":
		f.Preview = true
		d.previewModifiers(f)
	case "RFC822":
		d.addSection(f, FetchSection{Kind: SectionRFC822})
	case "RFC822.HEADER":
		d.addSection(f, FetchSection{
			Kind:      SectionRFC822Header,
			Specifier: imap.PartSpecifierHeader,
			Peek:      true,
		})
	case "RFC822.TEXT":
		d.addSection(f, FetchSection{
			Kind:      SectionRFC822Text,
			Specifier: imap.PartSpecifierText,
		})
	default:
		switch {
		case allowMacro && f.macro(name):
		case !d.PassOn || name == "":
			d.syntax("unknown FETCH item")
		case len(f.Others) == maxFetchOthers:
			d.syntax("too many FETCH items")
		default:
			f.Others = append(f.Others, name)
		}
	}
}

// previewModifiers reads the modifiers of PREVIEW, if there are any. LAZY is the only one (RFC 8970
// §4.1). Other parentheses after PREVIEW are the modifiers of FETCH.
func (d *Decoder) previewModifiers(f *FetchItems) {
	start := d.pos
	if !d.more() || !d.accept('(') || !d.word("LAZY") {
		d.pos = start
		return
	}
	f.PreviewLazy = true
	d.expect(')')
}

// macro adds the items of a macro, and reports whether there is one with this name.
func (f *FetchItems) macro(name string) bool {
	switch name {
	case "FAST":
	case "ALL":
		f.Envelope = true
	case "FULL":
		f.Envelope, f.Body = true, true
	default:
		return false
	}
	f.Flags, f.InternalDate, f.Size = true, true, true
	return true
}

func (d *Decoder) addSection(f *FetchItems, s FetchSection) {
	d.needRoom(len(f.Sections), maxFetchSections, "FETCH items")
	f.Sections = append(f.Sections, s)
}
