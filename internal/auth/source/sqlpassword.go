package source

import (
	"regexp"
	"strings"
)

// passwordColumn matches a column that only repeats the client's password.
var passwordColumn = regexp.MustCompile(`(?i:\bSELECT|\bDISTINCT|\bALL|,)\s*\{password\}\s*(?i:AS)\b`)

// stringOrComment matches the text in which parentheses have no meaning.
var stringOrComment = regexp.MustCompile(`(?s)'[^']*'|--[^\n]*|/\*.*?\*/`)

// comparesPassword reports whether a query counts as checking the password: it has a {password} that
// is not a bare column outside all parentheses. The manual states this rule, so it must stay simple.
// Running the query with a wrong password is no alternative: a stored procedure may count failures.
func comparesPassword(query string) bool {
	code := stringOrComment.ReplaceAllString(query, " ")
	bareColumns := 0
	for _, match := range passwordColumn.FindAllStringIndex(code, -1) {
		before := code[:match[0]]
		if strings.Count(before, "(") == strings.Count(before, ")") {
			bareColumns++
		}
	}
	return strings.Count(query, "{password}") > bareColumns
}
