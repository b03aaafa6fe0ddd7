package lmtp

import "strings"

// An address has no quotes or escapes. A path is its form in commands and header fields.

// specials are the characters that a local part can have only within quotes (RFC 5321 §4.1.2).
const specials = ` "(),:;<>@[\]`

// splitAddress splits an address before its last @. Without one, the domain is empty.
func splitAddress(address string) (local, domain string) {
	i := strings.LastIndexByte(address, '@')
	if i < 0 {
		return address, ""
	}
	return address[:i], address[i:]
}

// path formats an address.
func path(address string) string {
	if address == "" {
		return ""
	}
	local, domain := splitAddress(address)
	return quoteIfNeeded(local) + domain
}

func quoteIfNeeded(local string) string {
	isDotString := !strings.ContainsAny(local, specials) && !strings.Contains("."+local+".", "..")
	if isDotString {
		return local
	}
	return quote(local)
}

func quote(local string) string { return `"` + escape(local, `"\`) + `"` }

// escape puts a backslash before each of some ASCII characters. The text need not be UTF-8.
func escape(text, characters string) string {
	var escaped strings.Builder
	for _, b := range []byte(text) {
		if strings.IndexByte(characters, b) >= 0 {
			escaped.WriteByte('\\')
		}
		escaped.WriteByte(b)
	}
	return escaped.String()
}

// unquote returns the address in a path.
func unquote(path string) string {
	var address strings.Builder
	isEscaped := false
	for _, b := range []byte(path) {
		if isEscaped || b != '"' && b != '\\' {
			address.WriteByte(b)
		}
		isEscaped = !isEscaped && b == '\\'
	}
	return address.String()
}

// forwardedSender returns the sender's path for another server. The client's quotes stay, because Cyrus
// accepts 8-bit bytes only within them.
func (t trace) forwardedSender() string {
	if strings.Contains(t.fromPath, `"`) {
		return t.fromPath
	}
	return path(t.from)
}

// forwarded returns the recipient's path for another server. It avoids quotes if the client has used
// none, because Cyrus takes them for a part of the name.
func (r recipient) forwarded() string {
	local, domain := r.addressAtBackend()
	written := r.original.path
	wasUnquoted := written != "" && !strings.HasPrefix(written, `"`)
	switch {
	case wasUnquoted && !strings.ContainsAny(local, specials):
		return local + domain
	case wasUnquoted && strings.Contains(written, `\`):
		return escape(local, specials) + domain
	}
	return quoteIfNeeded(local) + domain
}

// addressAtBackend returns the parts of the address for another server, which may have no default domain.
func (r recipient) addressAtBackend() (local, domain string) {
	local, domain = splitAddress(r.address)
	name, backendDomain := splitAddress(r.route.User)
	switch {
	case name != "" && r.detail != "":
		suffix := local[max(len(local)-len(r.detail)-1, 0):] // with the separator that the sender has used
		return name + suffix, backendDomain
	case name != "":
		return name, backendDomain
	case domain == "":
		local, domain = splitAddress(r.User.Name)
		if base, hasDetail := strings.CutSuffix(local, strings.ToLower(r.detail)); hasDetail {
			local = base + r.detail // it may name a mailbox, so its case counts
		}
	}
	return local, domain
}
