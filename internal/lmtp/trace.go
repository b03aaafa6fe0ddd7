package lmtp

import (
	"crypto/rand"
	"fmt"
	"net"
	"strings"
	"time"
	"unicode"
)

// A trace has the data for the header fields that a delivery adds to a message.
type trace struct {
	id   string
	from string // the sender in the envelope; empty for a bounce
	helo string // the client's name from LHLO; empty if there is none
	via  string // the IDs of the Servers that have passed the message on
	peer net.Addr
	host string
	utf8 bool // the client has requested SMTPUTF8
	when time.Time

	fromPath string // see arguments.path
}

func (s *Server) newTrace(from, helo string, peer net.Addr) trace {
	return trace{id: rand.Text()[:16], from: from, helo: helo, peer: peer, host: s.o.Hostname, when: time.Now()}
}

// header returns the header fields for one recipient. Return-Path must be the first field (RFC 5321
// §4.4). Delivered-To has the address of the recipient (RFC 9228). For a blind copy, no other field
// contains this address.
func (t trace) header(recipient string) string {
	return fmt.Sprintf("Return-Path: <%s>\r\nDelivered-To: %s\r\n%s", path(t.from), path(recipient), t.received(recipient))
}

// received returns the Received field. It names no recipient if the message is for several.
func (t trace) received(recipient string) string {
	var b strings.Builder
	b.WriteString("Received: ")
	if t.helo != "" {
		b.WriteString("from " + token(t.helo))
		if tcp, ok := t.peer.(*net.TCPAddr); ok {
			b.WriteString(" ([" + literal(tcp) + "])")
		}
		b.WriteString("\r\n\t")
	}
	b.WriteString("by " + token(t.host))
	if t.helo != "" && t.utf8 {
		b.WriteString(" with UTF8LMTP") // RFC 6531 §4.3
	} else if t.helo != "" {
		b.WriteString(" with LMTP")
	}
	b.WriteString(" id " + t.id)
	if recipient != "" {
		b.WriteString("\r\n\tfor <" + path(recipient) + ">")
	}
	b.WriteString("; " + t.when.Format("Mon, 2 Jan 2006 15:04:05 -0700") + "\r\n")
	return b.String()
}

// literal formats an IP address as in RFC 5321 §4.1.3, without the brackets.
func literal(a *net.TCPAddr) string {
	if a.IP.To4() == nil {
		return "IPv6:" + a.IP.String()
	}
	return a.IP.String()
}

// token replaces the characters of a host name that are not allowed in a header field.
func token(s string) string {
	s = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) || strings.ContainsRune(` ()<>;\"`, r) {
			return '?'
		}
		return r
	}, s)
	return s[:min(len(s), 255)]
}

// hasControl reports whether s has a control character. In header fields, control characters are
// not allowed even within quotes.
func hasControl(s string) bool { return strings.ContainsFunc(s, unicode.IsControl) }
