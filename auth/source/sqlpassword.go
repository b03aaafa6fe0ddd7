package source

import (
	"regexp"
	"strings"
)

// This file tells from its text whether a query checks the password. Running it with a wrong one
// could do harm, because a stored procedure may count or save passwords.

// passwordColumn matches a column that repeats the client's password, and captures its name.
var passwordColumn = regexp.MustCompile(`(?i)(?:\bSELECT|,)\s*\{password\}\s+AS\s+\W?(\w*)`)

// These match the text around a column that is selected as it is.
var (
	beforeColumn = regexp.MustCompile(`(?is)\bSELECT\b(\s+DISTINCT|.*,)?\s*$`)
	afterColumn  = regexp.MustCompile(`(?i)^(\s+\w+)?\s*(,|\bFROM\b)`)
	columnAlias  = regexp.MustCompile(`(?i)\bAS\s+(\w+|'\w+')`)
)

// beforeTable matches the text before a query whose rows are the result or a table, and no operand.
var beforeTable = regexp.MustCompile(`(?i)^$|\b(FROM|JOIN|AS)\s*\($`)

// stringOrComment matches the text in which a word names no column.
var stringOrComment = regexp.MustCompile(`(?s)'[^']*'|--[^\n]*|/\*.*?\*/`)

// comparesPassword reports whether a query does more with {password} than to return it.
func comparesPassword(query string) bool {
	for _, match := range passwordColumn.FindAllStringSubmatchIndex(query, -1) {
		name := query[match[2]:match[3]]
		start, end := innermostPart(query, match[0])
		outerQuery := query[:start] + query[end:]
		if name != "" && usesColumn(outerQuery, name) {
			return true
		}
	}
	return strings.Contains(passwordColumn.ReplaceAllString(query, ""), "{password}")
}

// usesColumn reports whether a query does more with a column than to return it.
func usesColumn(query, name string) bool {
	query = strings.NewReplacer(`"`, "", "`", "").Replace(query)
	query = columnAlias.ReplaceAllString(query, "")
	query = stringOrComment.ReplaceAllString(query, " ")
	column := regexp.MustCompile(`(?i)(\w+\.)?\b` + name + `\b`)
	for _, match := range column.FindAllStringIndex(query, -1) {
		start, _ := innermostPart(query, match[0])
		isSelected := beforeColumn.MatchString(query[start:match[0]]) && afterColumn.MatchString(query[match[1]:])
		if !isSelected || !beforeTable.MatchString(query[:start]) {
			return true
		}
	}
	return false
}

// innermostPart returns the bounds of the text in the parentheses around an offset, or else of the whole query.
func innermostPart(query string, offset int) (start, end int) {
	var starts []int
	for i, c := range query {
		switch {
		case c == '(':
			starts = append(starts, i+1)
		case c == ')' && len(starts) > 0:
			start = starts[len(starts)-1]
			starts = starts[:len(starts)-1]
			if start <= offset && offset < i {
				return start, i
			}
		}
	}
	return 0, len(query)
}
