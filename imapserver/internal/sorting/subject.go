package sorting

import "strings"

// BaseSubject returns a subject without the marks that mail programs add, such as "Re:", "[list]"
// and "(fwd)" (RFC 5256 §2.1). The subject must be decoded. reply reports whether a mark of a reply
// or of a forwarded message was removed (RFC 5256 §3).
func BaseSubject(subject string) (base string, reply bool) {
	s := singleSpaces(subject)
	for {
		for { // step 2
			s = strings.TrimRight(s, " ")
			if !hasFold(s[max(0, len(s)-len("(fwd)")):], "(fwd)") {
				break
			}
			s, reply = s[:len(s)-len("(fwd)")], true
		}
		for { // steps 3 to 5
			s = strings.TrimLeft(s, " ")
			last, rest := cutBlobs(s)
			if after, ok := cutReply(rest); ok {
				s, reply = after, true
				continue
			}
			if rest == "" {
				rest = last // the base subject cannot be empty, so the last text in brackets belongs to it
			}
			s = rest
			break
		}
		if !hasFold(s, "[fwd:") || s[len(s)-1] != ']' { // step 6
			return s, reply
		}
		s, reply = s[len("[fwd:"):len(s)-1], true
	}
}

// singleSpaces replaces each run of white space between words by one space (step 1).
func singleSpaces(s string) string {
	if !strings.ContainsAny(s, "\t\r\n") && !strings.Contains(s, "  ") {
		return s
	}
	return strings.Join(strings.FieldsFunc(s, func(c rune) bool { return strings.ContainsRune(" \t\r\n", c) }), " ")
}

// cutBlobs cuts all texts in brackets off the start of s. It also returns the last of them, with
// the spaces after it.
func cutBlobs(s string) (last, rest string) {
	for {
		n := blob(s)
		if n == 0 {
			return last, s
		}
		last, s = s[:n], s[n:]
	}
}

// blob returns the length of the text in brackets at the start of s, with the spaces after it, or 0
// if there is none.
func blob(s string) int {
	if s == "" || s[0] != '[' {
		return 0
	}
	end := strings.IndexAny(s[1:], "[]\x00") + 1
	if end == 0 || s[end] != ']' {
		return 0
	}
	rest := strings.TrimLeft(s[end+1:], " ")
	return len(s) - len(rest)
}

// cutReply cuts "Re:", "Fw:" or "Fwd:" off the start of s. Spaces and a text in brackets may stand
// before the colon.
func cutReply(s string) (rest string, ok bool) {
	for _, mark := range []string{"re", "fwd", "fw"} {
		if !hasFold(s, mark) {
			continue
		}
		rest := strings.TrimLeft(s[len(mark):], " ")
		rest = rest[blob(rest):]
		return strings.CutPrefix(rest, ":")
	}
	return s, false
}

// hasFold reports whether s begins with prefix, in any letter case.
func hasFold(s, prefix string) bool {
	return len(s) >= len(prefix) && strings.EqualFold(s[:len(prefix)], prefix)
}
