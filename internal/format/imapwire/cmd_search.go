package imapwire

import "github.com/emersion/go-imap/v2"

// A Search has the arguments of SEARCH or UID SEARCH (RFC 9051 §6.4.4).
type Search struct {
	Key SearchAnd // at least one key
	// Return has the requested results; it is valid only if Extended is set. RETURN () means RETURN
	// (ALL).
	Return imap.SearchOptions
	// Extended is set if RETURN was given: then the response is ESEARCH, not SEARCH (RFC 4731).
	Extended bool
	// ModSeq is set if a MODSEQ key was used: then the response contains the highest mod-sequence
	// (RFC 7162 §3.1.5).
	ModSeq bool
	// Partial selects some of the results, instead of ALL (RFC 9394 §3.1). Nil: not requested.
	Partial *Partial
	// Fuzzy is set if a FUZZY key was used. Only then RETURN may have RELEVANCY (RFC 6203 §4).
	Fuzzy, Relevancy bool
	// Update is set if the client wants to be told when the results change (RFC 5267 §4.3).
	// UpdateFetch has the items to send for each new message among them, or is nil. Context is set
	// if the client will search with the same keys again (RFC 5267 §4.2).
	Update, Context bool
	UpdateFetch     *FetchItems
}

// Search reads the arguments of SEARCH or UID SEARCH.
func (d *Decoder) Search() (Search, error) {
	d.sp()
	return d.search()
}

func (d *Decoder) search() (Search, error) {
	var s Search
	d.searchOptions(&s)
	d.searchKeys(&s, d.word("CHARSET"))
	return s, d.End()
}

// searchOptions reads "RETURN" SP "(" [option *(SP option)] ")" SP, if the client has sent it.
func (d *Decoder) searchOptions(s *Search) {
	if !d.word("RETURN") {
		return
	}
	s.Extended = true
	d.sp()
	d.list(true, func() { d.searchReturn(s) })
	if s.Partial != nil && s.Return.ReturnAll {
		d.syntax("RETURN has ALL or PARTIAL, not both") // RFC 9394 §3.1
	}
	if s.Return == (imap.SearchOptions{}) && !s.Relevancy && s.Partial == nil && !s.Update && !s.Context {
		s.Return.ReturnAll = true
	}
	d.sp()
}

// searchReturn reads one return option.
func (d *Decoder) searchReturn(s *Search) {
	o := &s.Return
	switch d.keyword() {
	case "MIN":
		o.ReturnMin = true
	case "MAX":
		o.ReturnMax = true
	case "ALL":
		o.ReturnAll = true
	case "COUNT":
		o.ReturnCount = true
	case "SAVE": // RFC 5182
		o.ReturnSave = true
	case "RELEVANCY": // RFC 6203 §4
		s.Relevancy = true
	case "CONTEXT": // RFC 5267 §4.2
		s.Context = true
	case "UPDATE":
		d.searchUpdate(s)
	case "PARTIAL":
		if s.Partial != nil {
			d.syntax("PARTIAL is given twice") // RFC 9394 §3.1
		}
		s.Partial = d.partialRange()
	default:
		d.syntax("unknown SEARCH return option")
	}
}

// A SearchSource chooses mailboxes for an ESEARCH (RFC 7377 §2.2).
type SearchSource struct {
	Filter    NotifyFilter
	OneLevel  bool     // SUBTREE-ONE: NotifySubtree without the levels below the first
	Mailboxes []string // for NotifySubtree and NotifyMailboxes only
}

// An ESearch has the arguments of ESEARCH.
type ESearch struct {
	Sources []SearchSource // empty: the selected mailbox
	Search
}

// ESearch reads the arguments of ESEARCH.
func (d *Decoder) ESearch() (ESearch, error) {
	var e ESearch
	d.sp()
	if d.word("IN") {
		d.sp()
		d.list(false, func() { e.Sources = append(e.Sources, d.searchSource()) })
		d.sp()
	}
	var err error
	e.Search, err = d.search()
	return e, err
}

// searchSource reads one filter with its mailboxes.
func (d *Decoder) searchSource() SearchSource {
	name := d.keyword()
	s := SearchSource{Filter: notifyFilters[name]}
	if name == "SUBTREE-ONE" {
		s.Filter, s.OneLevel = NotifySubtree, true
	}
	switch s.Filter {
	case NotifySubtree, NotifyMailboxes:
		d.sp()
		s.Mailboxes = d.mailboxes()
	case 0, NotifySelectedDelayed:
		d.syntax("unknown group of mailboxes")
	}
	return s
}

// searchUpdate reads the rest of the return option UPDATE: FETCH items in parentheses, if the
// client has sent any (RFC 5465 §7).
func (d *Decoder) searchUpdate(s *Search) {
	s.Update = true
	d.countUpdate()
	start := d.pos
	if d.peek() != '(' && !(d.more() && d.peek() == '(') {
		d.pos = start
		return
	}
	s.UpdateFetch = new(FetchItems)
	d.list(false, func() { d.fetchItem(s.UpdateFetch, false) })
}

// CancelUpdate reads the arguments of CANCELUPDATE (RFC 5267 §4.3.5): the tags of searches.
func (d *Decoder) CancelUpdate() (tags []string, err error) {
	d.sp()
	d.items(func() { tags = append(tags, d.astring()) })
	return tags, d.End()
}

// Placed is neighbouring results of a search, in their order.
type Placed struct {
	// Position is that of the first result, counted from 1. It is 0 if the results are in the order
	// of the mailbox: then the client finds the position itself.
	Position uint32
	Results  imap.NumSet
}

// SearchChanged appends a whole ESEARCH response with the changes of an earlier search, which had
// this tag (RFC 5267 §4.3). First the client removes results, one item after the other, then it
// adds results.
func (e *Encoder) SearchChanged(tag string, uid bool, removed, added []Placed) {
	e.searchTag(tag, uid)
	e.placed(" REMOVEFROM ", removed)
	e.placed(" ADDTO ", added)
	e.CRLF()
}

func (e *Encoder) placed(name string, items []Placed) {
	if len(items) == 0 {
		return
	}
	e.Raw(name)
	writeList(e, items, func(p Placed) {
		e.Number(uint64(p.Position))
		e.SP()
		e.NumSet(p.Results)
	})
}

// NoUpdate appends a whole response: the client is not told changes of the search with this tag
// (RFC 5267 §4.3.1).
func (e *Encoder) NoUpdate(tag, reason string) {
	e.Begin("", imap.StatusResponseTypeNo)
	e.Raw("[NOUPDATE ")
	e.Quoted(tag)
	e.Raw("] ")
	e.Text(reason)
}

// A Partial selects some of the results of a command by their position (RFC 9394 §3.1). The results
// are in ascending order. Start and Stop are the ends of the range, in the client's order. They
// count from 1, beginning with the first result, or with the last one if FromLast is set.
type Partial struct {
	Start, Stop uint32
	FromLast    bool
}

// Bounds returns which of n results are selected: those with the indexes from start up to, but not
// including, end. If start is equal to end, no result is selected.
func (p *Partial) Bounds(n int) (start, end int) {
	within := func(i uint32) int { return int(min(uint64(i), uint64(n))) }
	start, end = within(min(p.Start, p.Stop)-1), within(max(p.Start, p.Stop))
	if p.FromLast {
		return n - end, n - start
	}
	return start, end
}

// partialRange reads SP partial-range (RFC 9394 §4). Both numbers have a minus sign, or none has.
func (d *Decoder) partialRange() *Partial {
	d.sp()
	p := &Partial{FromLast: d.accept('-')}
	p.Start = d.nzNumber()
	d.expect(':')
	if p.FromLast {
		d.expect('-')
	}
	p.Stop = d.nzNumber()
	return p
}

// partial appends the PARTIAL item of an ESEARCH response: the requested range, and the results in
// this range or NIL. Like Dovecot, it writes the lower end first: 4:2 is the same as 2:4.
func (e *Encoder) partial(p *Partial, page imap.NumSet) {
	sign := ""
	if p.FromLast {
		sign = "-"
	}
	e.Raw(" PARTIAL (" + sign)
	e.Number(uint64(min(p.Start, p.Stop)))
	e.Raw(":" + sign)
	e.Number(uint64(max(p.Start, p.Stop)))
	e.SP()
	if emptySet(page) {
		e.NIL()
	} else {
		e.NumSet(page)
	}
	e.Raw(")")
}
