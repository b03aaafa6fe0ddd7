package imapwire

// maxURLs limits the URLs of one command.
const maxURLs = 1000

// A URLRequest is a URL that GENURLAUTH is to authorize, with the mechanism for it (RFC 4467 §7).
type URLRequest struct {
	URL       string // as sent by the client, see ParseURL
	Mechanism string // in upper case
}

// GenURLAuth reads the arguments of GENURLAUTH.
func (d *Decoder) GenURLAuth() (list []URLRequest, err error) {
	d.sp()
	d.items(func() {
		r := URLRequest{URL: d.astring()}
		d.sp()
		r.Mechanism = d.keyword()
		d.needRoom(len(list), maxURLs, "URLs")
		list = append(list, r)
	})
	return list, d.End()
}

// ResetKey reads the arguments of RESETKEY (RFC 4467 §7). Without arguments, all is true.
// Mechanisms are in upper case.
func (d *Decoder) ResetKey() (mailbox string, mechanisms []string, all bool, err error) {
	if !d.more() {
		return "", nil, true, d.End()
	}
	mailbox = d.mailbox()
	for d.more() {
		d.needRoom(len(mechanisms), maxURLs, "mechanisms")
		mechanisms = append(mechanisms, d.keyword())
	}
	return mailbox, mechanisms, false, d.End()
}

// A URLFetch is a URL of URLFETCH, with the items that the client requests (RFC 5524 §3.1). If no
// item is requested, the answer has the form of RFC 4467.
type URLFetch struct {
	URL       string // as sent by the client, see ParseURL
	Structure bool   // BODYPARTSTRUCTURE
	Body      bool   // BODY
	Binary    bool   // BINARY; never together with Body
}

// URLFetch reads the arguments of URLFETCH.
func (d *Decoder) URLFetch() (list []URLFetch, err error) {
	d.sp()
	d.items(func() {
		var f URLFetch
		if d.peek() == '(' {
			d.list(false, func() { d.urlItem(&f) })
		} else {
			f.URL = d.astring()
		}
		d.needRoom(len(list), maxURLs, "URLs")
		list = append(list, f)
	})
	return list, d.End()
}

// urlItem reads the URL at the start of a list, or one of the items after it.
func (d *Decoder) urlItem(f *URLFetch) {
	if f.URL == "" {
		f.URL = d.astring()
		if f.URL == "" {
			d.syntax("a URL is empty")
		}
		return
	}
	item := map[string]*bool{"BODYPARTSTRUCTURE": &f.Structure, "BODY": &f.Body, "BINARY": &f.Binary}[d.keyword()]
	if item == nil || *item {
		d.syntax("the items of URLFETCH are BODYPARTSTRUCTURE, BODY and BINARY, each at most once")
		return
	}
	*item = true
	if f.Body && f.Binary {
		d.syntax("URLFETCH returns either BODY or BINARY")
	}
}
