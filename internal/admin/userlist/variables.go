package userlist

import (
	"fmt"
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// variable matches a variable in a field of a passwd-file, also one that is not supported.
var variable = lazy.Regexp(`%(?:\{[^}]*\}|[LU]?[und]|.?)`)

// expand replaces Dovecot's variables for the name of the user. Dovecot 2.4 has %{user}, with
// filters as in %{user | domain | lower}. Dovecot 2.3 has %u, its local part %n, and its domain %d;
// after the percent sign, L stands for lower case, and U for upper case.
func expand(value, user string) (string, error) {
	var err error
	out := variable().ReplaceAllStringFunc(value, func(v string) string {
		text, known := evaluate(v, user)
		if !known {
			err = fmt.Errorf("the variable %s is not supported; allowed: %%{user} with the filters username, domain, "+
				"lower and upper; %%u, %%n and %%d; and %%%% for a percent sign", v)
		}
		return text
	})
	return out, err
}

// evaluate returns the value of a match of the pattern variable.
func evaluate(v, user string) (text string, known bool) {
	if v == "%%" {
		return "%", true
	}
	filters, known := filtersOf(v)
	if !known {
		return "", false
	}
	text = user
	for _, filter := range filters {
		switch strings.TrimSpace(filter) {
		case "username", "n":
			text, _, _ = strings.Cut(text, "@")
		case "domain", "d":
			_, text, _ = strings.Cut(text, "@")
		case "lower", "L":
			text = strings.ToLower(text)
		case "upper", "U":
			text = strings.ToUpper(text)
		case "u":
		default:
			return "", false
		}
	}
	return text, true
}

// filtersOf returns the filters that a variable applies to the name of the user. In the syntax of
// Dovecot 2.3, each letter is one.
func filtersOf(v string) (filters []string, known bool) {
	pipeline, braces := strings.CutPrefix(v, "%{")
	if !braces {
		return strings.Split(v[1:], ""), strings.ContainsAny(v, "und")
	}
	steps := strings.Split(strings.TrimSuffix(pipeline, "}"), "|")
	return steps[1:], strings.TrimSpace(steps[0]) == "user"
}
