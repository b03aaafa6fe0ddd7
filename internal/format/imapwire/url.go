package imapwire

import (
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/emersion/go-imap/v2"
)

// A URL is an IMAP URL that names a message, or a part of a message (RFC 5092 §6).
type URL struct {
	// Absolute means that the URL names a server. User is the user who is named before the server,
	// or empty.
	Absolute bool
	User     string

	Mailbox     string // in UTF-8; empty: the selected mailbox, possible only in a relative URL
	UIDValidity uint32 // 0: not given
	UID         imap.UID
	Section     FetchSection // a section as in BODY.PEEK[...]<...>

	// The other fields are for URLs that authorize their readers (RFC 5092 §6.1).
	Expire     time.Time // the last moment at which the URL is valid; zero: no limit
	Access     string    // "submit", "user", "authuser", "anonymous", or empty: not given
	AccessUser string    // the user after "submit+" or "user+"
	Mechanism  string    // empty: the URL has no token
	Token      string
	Rump       string // the URL without its mechanism and token, octet by octet
}

// ParseURL parses an absolute URL, or one of the relative URLs that RFC 4469 §3 allows: a path, such
// as "/INBOX/;UID=20", or the UID of a message in the selected mailbox, such as ";UID=20". An error
// is a *SyntaxError.
func ParseURL(s string) (URL, error) {
	u := URL{Rump: s, Section: FetchSection{FetchItemBodySection: imap.FetchItemBodySection{Peek: true}}}
	rest := s
	if cutPrefixFold(&rest, "imap://") {
		server, path, _ := strings.Cut(rest, "/")
		if err := u.parseServer(server); err != nil {
			return u, err
		}
		rest = "/" + path
	}
	switch {
	case strings.HasPrefix(rest, ";"):
		rest = "/" + rest // the mailbox is the selected one
	case !strings.HasPrefix(rest, "/"):
		return u, syntax("the URL must begin with imap://, with a slash, or with ;UID=")
	default:
		if err := u.parseMailbox(&rest); err != nil {
			return u, err
		}
	}
	uid, ok := parameter(&rest, "/;UID=")
	n, err := strconv.ParseUint(uid, 10, 32)
	if !ok || err != nil || n == 0 {
		return u, syntax("the URL has no valid UID")
	}
	u.UID = imap.UID(n)
	if section, ok := parameter(&rest, "/;SECTION="); ok {
		if err := u.parseSection(section); err != nil {
			return u, err
		}
	}
	if partial, ok := parameter(&rest, "/;PARTIAL="); ok {
		if err := u.parsePartial(partial); err != nil {
			return u, err
		}
	}
	if expire, ok := parameter(&rest, ";EXPIRE="); ok {
		text, err := url.PathUnescape(expire)
		if err == nil {
			u.Expire, err = time.Parse(time.RFC3339, strings.ToUpper(text))
		}
		if err != nil {
			return u, syntax("EXPIRE in the URL is no valid time")
		}
	}
	if access, ok := parameter(&rest, ";URLAUTH="); ok {
		if err := u.parseAccess(access); err != nil {
			return u, err
		}
	}
	if rest != "" {
		return u, syntax("the URL has an unknown parameter, or its parameters are in the wrong order")
	}
	return u, nil
}

// cutPrefixFold removes a prefix, in any letter case.
func cutPrefixFold(s *string, prefix string) bool {
	if len(*s) < len(prefix) || !strings.EqualFold((*s)[:len(prefix)], prefix) {
		return false
	}
	*s = (*s)[len(prefix):]
	return true
}

// parameter removes a parameter with the given name from the start of rest, and returns its value.
func parameter(rest *string, name string) (value string, ok bool) {
	if !cutPrefixFold(rest, name) {
		return "", false
	}
	return cutParameter(rest), true
}

// cutParameter removes and returns the octets before the next parameter, which begins with ";" or
// "/;". In values, ";" is always percent-encoded.
func cutParameter(rest *string) string {
	i := strings.IndexByte(*rest, ';')
	switch {
	case i < 0:
		i = len(*rest)
	case i > 0 && (*rest)[i-1] == '/':
		i--
	}
	value := (*rest)[:i]
	*rest = (*rest)[i:]
	return value
}

// parseServer parses [[user][;AUTH=mechanism]@]host[:port]. Any host is accepted, because a server
// may have many names.
func (u *URL) parseServer(s string) (err error) {
	i := strings.LastIndexByte(s, '@') // some clients do not encode the "@" in a user's name
	if s[i+1:] == "" {
		return syntax("the URL has no server")
	}
	u.Absolute = true
	if i > 0 {
		user, _, _ := strings.Cut(s[:i], ";")
		u.User, err = decodeName(user)
	}
	return err
}

// parseMailbox parses the path up to the UID: a mailbox, and perhaps its UIDVALIDITY.
func (u *URL) parseMailbox(rest *string) (err error) {
	name := cutParameter(rest)
	name = strings.TrimPrefix(name, "/")
	if name == "" {
		return syntax("the URL has no mailbox")
	}
	for level := range strings.SplitSeq(name, "/") {
		if level == "" || level == "." || level == ".." { // RFC 5092 §7
			return syntax("the URL has an invalid mailbox name")
		}
	}
	u.Mailbox, err = decodeName(name)
	if err != nil {
		return err
	}
	if validity, ok := parameter(rest, ";UIDVALIDITY="); ok {
		n, err := strconv.ParseUint(validity, 10, 32)
		if err != nil || n == 0 {
			return syntax("the URL has an invalid UIDVALIDITY")
		}
		u.UIDValidity = uint32(n)
	}
	return nil
}

// decodeName decodes the name of a mailbox or user: percent-encoded UTF-8 (RFC 5092 §8).
func decodeName(s string) (string, error) {
	name, err := url.PathUnescape(s)
	if err != nil || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) {
		return "", syntax("a name in the URL is not valid: percent-encoded UTF-8 is needed")
	}
	return name, nil
}

// parseSection parses a section such as 1.2.MIME.
func (u *URL) parseSection(s string) error {
	text, err := url.PathUnescape(s)
	// A "{" would begin a literal, for which there is no connection.
	if err == nil && text != "" && !strings.Contains(text, "{") {
		d := Decoder{seg: []byte(text)}
		d.partPath(&u.Section)
		if d.err == nil && d.pos == len(d.seg) {
			return nil
		}
	}
	return syntax("the URL has an invalid SECTION")
}

// MaxSectionSize is the Size of Section.Partial if a URL has only the offset of its range.
const MaxSectionSize = 1<<63 - 1

// parsePartial parses offset[.size].
func (u *URL) parsePartial(s string) error {
	offset, size, sized := strings.Cut(s, ".")
	p := imap.SectionPartial{Size: MaxSectionSize}
	from, err := strconv.ParseUint(offset, 10, 63)
	if sized && err == nil {
		var n uint64
		n, err = strconv.ParseUint(size, 10, 63)
		p.Size = int64(n)
	}
	if err != nil || p.Size == 0 {
		return syntax("the URL has an invalid PARTIAL")
	}
	p.Offset = int64(from)
	u.Section.Partial = &p
	return nil
}

// parseAccess parses access[:mechanism:token].
func (u *URL) parseAccess(s string) error {
	access, verifier, verified := strings.Cut(s, ":")
	kind, user, named := strings.Cut(access, "+")
	u.Access = strings.ToLower(kind)
	var err error
	switch u.Access {
	case "submit", "user":
		if user == "" {
			return syntax("URLAUTH=" + u.Access + "+ needs a user name")
		}
		u.AccessUser, err = decodeName(user)
	case "authuser", "anonymous":
		if named {
			err = syntax("URLAUTH=" + u.Access + " has no user name")
		}
	default:
		err = syntax("URLAUTH must be submit+user, user+user, authuser or anonymous")
	}
	if err != nil || !verified {
		return err
	}
	u.Rump = u.Rump[:len(u.Rump)-len(verifier)-1]
	u.Mechanism, u.Token, _ = strings.Cut(verifier, ":")
	if u.Mechanism == "" || u.Token == "" {
		return syntax("the URL has no valid token")
	}
	return nil
}
