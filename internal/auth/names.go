package auth

import (
	"fmt"
	"strings"

	"golang.org/x/text/secure/precis"

	"github.com/starling-mail/starling/mailbox"
)

// MaxNameLen is the length of the longest user name or address, in bytes: 64 for the local part,
// 255 for the domain and the @ (RFC 5321 §4.5.3.1), and room for a recipient's detail.
const MaxNameLen = 512

// NameOptions configure a Normalizer.
type NameOptions struct {
	// DefaultDomain is added to names without a domain: with "example.org", "alice" and
	// "alice@example.org" are the same user. If DefaultDomain is empty, names stay without a
	// domain.
	DefaultDomain string
	// Separators are characters that separate the user name from a detail in an address, such as
	// "+" in alice+lists@example.org. If Separators is empty, addresses have no details.
	Separators string
}

// A Normalizer converts user names and addresses to the form in which users are stored. It may be
// used from any number of goroutines.
//
// The form is the PRECIS profile UsernameCaseMapped (RFC 8265 §3.3), applied separately to the
// parts before and after the last @. Full-width characters become ordinary ones, letters become
// lower case, and the result is in NFC. Names with control characters or compatibility characters
// are invalid, and so are names with spaces, except after AllowSpaces. Lower case and NFC
// alone would not be enough: "ｂob" and "bob" would be two users.
type Normalizer struct {
	domain     string // normalised, or empty
	separators string
	// mayHaveSpaces is a pointer so that the type stays comparable. Nil: no name may.
	mayHaveSpaces *func(name string) bool
}

// NewNormalizer returns a Normalizer, or an error of kind Cannot for invalid options.
func NewNormalizer(o NameOptions) (*Normalizer, error) {
	n := &Normalizer{separators: o.Separators}
	if strings.Contains(o.Separators, "@") {
		return nil, badName("@ separates the domain, and cannot separate a detail")
	}
	if o.DefaultDomain != "" {
		domain, err := fold(o.DefaultDomain)
		if err != nil || strings.Contains(domain, "@") {
			return nil, badName(fmt.Sprintf("%q is not a valid domain", o.DefaultDomain))
		}
		n.domain = domain
	}
	return n, nil
}

// AllowSpaces returns a copy of n that accepts spaces in the names for which allowed returns true. It
// gets normalised names. This suits users whom another server verifies.
func (n *Normalizer) AllowSpaces(allowed func(name string) bool) *Normalizer {
	lenient := *n
	lenient.mayHaveSpaces = &allowed
	return &lenient
}

// Normalize returns the stored form of a name, with the default domain if the name has none. A
// normalised name does not change. Errors are of kind Cannot.
func (n *Normalizer) Normalize(name string) (string, error) {
	if n.mayHaveSpaces != nil && strings.Contains(name, " ") {
		return n.normalizeWords(name)
	}
	local, domain, err := n.split(name)
	if err != nil {
		return "", err
	}
	local, err = fold(local)
	if err != nil {
		return "", err
	}
	return join(local, domain), nil
}

// normalizeWords normalises a name with spaces (RFC 8265 §3.1), and keeps only one between two words.
// Cyrus and LDAP servers ignore the others, so they must not lead to another route or throttle.
func (n *Normalizer) normalizeWords(name string) (string, error) {
	local, domain, err := n.split(strings.Trim(name, " "))
	if err != nil {
		return "", err
	}
	words := strings.FieldsFunc(local, func(r rune) bool { return r == ' ' })
	for i, word := range words {
		words[i], err = fold(word)
		if err != nil {
			return "", err
		}
	}
	name = join(strings.Join(words, " "), domain)
	if len(words) == 0 || !(*n.mayHaveSpaces)(name) {
		return "", badName(badCharacter)
	}
	return name, nil
}

// A Recipient is one interpretation of a mail address.
type Recipient struct {
	Name   string // normalised name of a user or alias
	Detail string // the text after the separator, as written; empty: none
}

// Recipients returns the interpretations of an address, the best first:
//
//   - the name of a user or alias;
//   - the name of a user with a detail;
//   - without a default domain, a user whose name is the local part of the address. In this case
//     the sending MTA must check the domain.
//
// Errors are of kind Cannot.
func (n *Normalizer) Recipients(address string) ([]Recipient, error) {
	local, domain, err := n.split(address)
	if err != nil {
		return nil, err
	}
	domains := []string{domain}
	if n.domain == "" && domain != "" {
		domains = append(domains, "")
	}
	var list []Recipient
	add := func(local, detail string) error {
		local, err := fold(local)
		if err != nil {
			return err
		}
		for _, d := range domains {
			list = append(list, Recipient{Name: join(local, d), Detail: detail})
		}
		return nil
	}
	// A detail may contain characters that are invalid in names, such as a space. Then only the
	// interpretation with a detail is possible.
	_ = add(local, "")
	if i := strings.IndexAny(local, n.separators); i > 0 {
		rest := strings.TrimLeft(local[i:], local[i:i+1]) // "a+" has an empty detail
		if err := add(local[:i], rest); err != nil {
			return nil, err
		}
	}
	if len(list) > 0 {
		return list, nil
	}
	name, err := n.Normalize(address) // a user of a backend may have a space
	if err != nil {
		return nil, err
	}
	return []Recipient{{Name: name}}, nil
}

// split splits a name at its last @, and returns the domain in its stored form, or the default.
func (n *Normalizer) split(name string) (local, domain string, err error) {
	if len(name) > MaxNameLen {
		return "", "", badName("user name is too long")
	}
	local, domain, hasDomain := strings.CutLast(name, "@")
	if !hasDomain {
		return name, n.domain, nil
	}
	domain, err = fold(domain)
	return local, domain, err
}

func join(local, domain string) string {
	if domain == "" {
		return local
	}
	return local + "@" + domain
}

// fold applies the profile UsernameCaseMapped to one part of a name.
func fold(part string) (string, error) {
	folded, err := precis.UsernameCaseMapped.String(part)
	if err != nil || folded == "" {
		return "", badName(badCharacter)
	}
	return folded, nil
}

const badCharacter = "user name is empty or has a character that is not allowed"

func badName(text string) error {
	return &mailbox.Error{Kind: mailbox.Cannot, Op: "check name", Text: text}
}
