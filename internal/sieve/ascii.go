package sieve

func isDigit(c byte) bool {
	return '0' <= c && c <= '9'
}

// isLetter reports whether c can begin an identifier.
func isLetter(c byte) bool {
	return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || c == '_'
}

// wordLength returns the number of letters and digits at the start of s.
func wordLength(s string) int {
	n := 0
	for n < len(s) && (isLetter(s[n]) || isDigit(s[n])) {
		n++
	}
	return n
}

// digitsLength returns the number of digits at the start of s.
func digitsLength(s string) int {
	n := 0
	for n < len(s) && isDigit(s[n]) {
		n++
	}
	return n
}

func isIdentifier(s string) bool {
	return s != "" && isLetter(s[0]) && wordLength(s) == len(s)
}

// lower and upper change only ASCII letters, so all positions in the text stay the same.
func lower(s string) string { return switchCase(s, 'A', 'Z') }
func upper(s string) string { return switchCase(s, 'a', 'z') }

// switchCase changes the case of the letters from first to last.
func switchCase(s string, first, last byte) string {
	start := 0
	for start < len(s) && (s[start] < first || s[start] > last) {
		start++
	}
	if start == len(s) {
		return s
	}
	b := []byte(s)
	for i := start; i < len(b); i++ {
		if first <= b[i] && b[i] <= last {
			b[i] ^= 'a' - 'A'
		}
	}
	return string(b)
}
