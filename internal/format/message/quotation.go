package message

import "strings"

// withoutQuotations removes quoted lines, which begin with ">", and the paragraphs that introduce
// them, such as "On Monday 6 January, Ann <ann@example.org> wrote:". If nothing else is left, it
// returns the whole text.
func withoutQuotations(text string) string {
	if !strings.Contains(text, ">") {
		return text
	}
	var own strings.Builder
	begin, at := 0, 0 // of the last paragraph and the current line
	blank := false    // the previous line is empty
	for line := range strings.Lines(text) {
		trimmed := strings.TrimSpace(line)
		switch {
		case strings.HasPrefix(trimmed, ">"):
			if paragraph := text[begin:at]; !introducesQuotation(paragraph) {
				own.WriteString(paragraph)
			}
			begin, blank = at+len(line), false
		case trimmed == "":
			blank = true
		case blank:
			own.WriteString(text[begin:at])
			begin, blank = at, false
		}
		at += len(line)
	}
	own.WriteString(text[begin:])
	if strings.TrimSpace(own.String()) == "" {
		return text
	}
	return own.String()
}

// introducesQuotation reports whether a paragraph names the sender of the text that follows, in any
// language. Such a paragraph is short, ends in a colon, and has a date or an address.
func introducesQuotation(paragraph string) bool {
	const longest = 300 // bytes
	paragraph = strings.TrimSpace(paragraph)
	endsInColon := strings.HasSuffix(paragraph, ":") || strings.HasSuffix(paragraph, "：")
	return len(paragraph) <= longest && endsInColon && strings.ContainsAny(paragraph, "0123456789@")
}
