package source

import (
	"fmt"
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// placeholder matches the places of a filter, DN or query that receive a part of the login.
var placeholder = lazy.Regexp(`\{(user|local|domain|password|protocol)\}`)

// part returns the part of the login that a placeholder names.
func part(place string, l Login) string {
	local, domain, _ := strings.CutLast(l.User, "@")
	switch place {
	case "{password}":
		return l.Password
	case "{protocol}":
		return l.protocol()
	case "{domain}":
		return domain
	case "{local}":
		return local
	}
	return l.User
}

// fill replaces the placeholders of a template by the escaped parts of a login.
func fill(template string, l Login, escape func(string) string) string {
	return placeholder().ReplaceAllStringFunc(template, func(place string) string { return escape(part(place, l)) })
}

// checkTemplate returns an error if a template does not depend on the user.
func checkTemplate(template string) error {
	if !strings.Contains(template, "{user}") && !strings.Contains(template, "{local}") {
		return fmt.Errorf("%q contains neither {user} nor {local}, so it is the same for all users", template)
	}
	if strings.Contains(template, "{password}") {
		return fmt.Errorf("%q must not contain {password}", template)
	}
	return nil
}
