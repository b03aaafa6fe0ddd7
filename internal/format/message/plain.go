package message

import (
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// spelled maps letters to the ASCII letters that people write in their place.
var spelled = map[rune]string{'ß': "ss", 'æ': "ae", 'œ': "oe", 'ø': "o", 'đ': "d", 'ł': "l", 'þ': "th", 'ð': "d", 'ı': "i"}

// A letter has the properties of a character that matter for finding words.
type letter struct {
	plain  string // without accents; empty for vowel points and accents themselves
	isWord bool   // belongs to a word
}

// letters has the letters of Latin, Greek, Cyrillic, Hebrew and Arabic. Other characters are looked
// up each time.
var letters = func() (t [0x700]letter) {
	for r := range t {
		t[r] = letterOf(rune(r))
	}
	return t
}()

func letterOf(r rune) letter {
	l := letter{plain: string(r), isWord: unicode.IsLetter(r) || unicode.IsDigit(r) || unicode.IsMark(r)}
	if spelled[r] != "" {
		l.plain = spelled[r]
	} else if r < 0x900 || 0x1e00 <= r && r < 0x2000 { // elsewhere accents make other letters
		p := norm.NFD.PropertiesString(l.plain)
		if d := p.Decomposition(); p.CCC() != 0 {
			l.plain = ""
		} else if len(d) > 0 {
			_, size := utf8.DecodeRune(d)
			l.plain = string(d[:size])
		}
	}
	return l
}

// appendPlain appends text in folded case without accents and vowel points, as people type it in a
// hurry.
func appendPlain(dst, text []byte) []byte {
	for len(text) > 0 {
		r, size := utf8.DecodeRune(text)
		switch {
		case r < rune(len(letters)):
			dst = append(dst, letters[r].plain...)
		case caseless(r) || r == utf8.RuneError:
			dst = append(dst, text[:size]...)
		default:
			dst = append(dst, letterOf(r).plain...)
		}
		text = text[size:]
	}
	return dst
}

// isWordRune reports whether r belongs to a word.
func isWordRune(r rune) bool {
	if r < rune(len(letters)) {
		return letters[r].isWord
	}
	return unicode.IsLetter(r) || unicode.IsDigit(r) || unicode.IsMark(r)
}

// nextWord returns the first word of text and the text after it. If text has no word, the returned
// word is empty.
func nextWord(text []byte) (word, rest []byte) {
	start := 0
	for start < len(text) {
		r, size := utf8.DecodeRune(text[start:])
		if isWordRune(r) {
			break
		}
		start += size
	}
	end := start
	for end < len(text) {
		r, size := utf8.DecodeRune(text[end:])
		if !isWordRune(r) {
			break
		}
		end += size
	}
	return text[start:end], text[end:]
}

// appendPlainWords looks for words that differ from their plain form. It appends the plain form of
// each of them, and a space.
func appendPlainWords(dst, text []byte) []byte {
	for {
		skip := asciiPrefix(text)
		if skip == len(text) {
			return dst
		}
		for skip > 0 && isWordRune(rune(text[skip-1])) { // go back to the start of the word
			skip--
		}
		var word []byte
		word, text = nextWord(text[skip:])
		start := len(dst)
		if dst = appendPlain(dst, word); string(dst[start:]) == string(word) {
			dst = dst[:start]
		} else {
			dst = append(dst, ' ')
		}
	}
}
