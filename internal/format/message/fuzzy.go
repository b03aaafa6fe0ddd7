package message

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"unicode/utf8"
)

// A FuzzyMatcher searches mails for words, tolerating typing errors, accents and other forms of the
// words (RFC 6203). Only one goroutine may use it at a time.
type FuzzyMatcher struct {
	words  []fuzzyWord
	phrase []byte // all words, as typed
	text   SearchedText
}

// A Weight tells a FuzzyMatcher how relevant a text is: from 1 to 100, or 0 if the text is not
// searched. If Exact is set, words must occur in the text as typed, because such text has many
// random letters.
type Weight struct {
	Relevance int
	Exact     bool
}

// NewFuzzyMatcher returns a FuzzyMatcher for the words in text, which is UTF-8. A mail must have
// all of them.
func NewFuzzyMatcher(text string) *FuzzyMatcher {
	folded := foldText(nil, text)
	x := &FuzzyMatcher{phrase: folded}
	plain := appendPlain(nil, folded)
	for {
		var word []byte
		if word, plain = nextWord(plain); len(word) == 0 {
			break
		}
		if !slices.ContainsFunc(x.words, func(w fuzzyWord) bool { return string(w.text) == string(word) }) {
			x.words = append(x.words, newFuzzyWord(word))
		}
	}
	return x
}

// Pieces returns, for each word, some texts of which every matching mail contains at least one. An
// index searches for them (SearchedText).
func (x *FuzzyMatcher) Pieces() [][]string {
	var all [][]string
	for _, w := range x.words {
		all = append(all, w.pieces)
	}
	return all
}

// Match returns the relevance of a mail, from 1 to 100, or 0 if the mail does not match. It
// searches only the given areas, and calls the function weight for each Piece.
func (x *FuzzyMatcher) Match(m *Message, mail io.ReaderAt, areas []Area, weight func(Piece) Weight) (int, error) {
	for i := range x.words {
		x.words[i].best, x.words[i].times = 0, 0
	}
	together := false
	_, err := x.text.Each(m, mail, func(p Piece) {
		w := weight(p)
		if w.Relevance == 0 {
			return
		}
		text := p.Text
		if p.Area != InEnvelope {
			text = bytes.TrimPrefix(text, p.Name) // the name of a field is not searched
		}
		for i := range x.words {
			x.words[i].search(text, w)
		}
		together = together || len(x.words) > 1 && bytes.Contains(text, x.phrase)
	}, areas...)
	if err != nil || len(x.words) == 0 {
		return 0, err
	}
	sum := 0
	for i := range x.words {
		if x.words[i].best == 0 {
			return 0, nil
		}
		sum += x.words[i].best + 2*min(x.words[i].times-1, 5)
	}
	score := sum / len(x.words)
	if len(x.words) > 1 && !together {
		score = score * 4 / 5
	}
	return min(max(score, 1), 100), nil
}

// A fuzzyWord is one word of a FuzzyMatcher.
type fuzzyWord struct {
	text   []byte
	stem   []byte
	typed  [2]typed // the word and its stem
	pieces []string

	// The best relevance of the word in the current mail, and how often the word has this
	// relevance.
	best, times int
}

// typed is text in which some typing errors are tolerated.
type typed struct {
	runes  []rune
	errors int
}

func newFuzzyWord(text []byte) fuzzyWord {
	w := fuzzyWord{text: bytes.Clone(text)}
	w.stem = stem(w.text)
	w.pieces = w.typed[0].set(w.text)
	switch {
	case len(w.stem) == len(w.text):
	case len(w.stem) > minStem:
		w.pieces = append(w.pieces, w.typed[1].set(w.stem)...)
	default: // "meet" is too short: it would find "met" and "feet"
		w.pieces = append(w.pieces, string(w.stem))
	}
	return w
}

// set sets the text, and returns pieces of it. Each word that is similar to the text contains at
// least one of the pieces.
func (t *typed) set(text []byte) []string {
	t.runes = []rune(string(text))
	n := len(t.runes)
	// If a text with k errors is cut into k+1 pieces, at least one piece has no error.
	switch {
	case n < minTyped || bytes.ContainsAny(text, "0123456789"): // another number has another meaning
		return []string{string(text)}
	case n < 9:
		t.errors = 1
		swapped := slices.Clone(t.runes) // two letters changed places where the pieces meet
		swapped[n/2-1], swapped[n/2] = swapped[n/2], swapped[n/2-1]
		return []string{string(t.runes[:n/2]), string(t.runes[n/2:]), string(swapped)}
	}
	t.errors = 2
	return []string{string(t.runes[:n/3]), string(t.runes[n/3 : 2*n/3]), string(t.runes[2*n/3:])}
}

// Relevance of a word by its likeness to the searched word, in percent.
const (
	sameWord   = 100
	longerWord = 85 // begins with the searched word
	otherForm  = 80
	oneError   = 65
	moreErrors = 50
	within     = 40 // contains the searched word
)

// search looks for the word in text with this weight.
func (w *fuzzyWord) search(text []byte, weight Weight) {
	if weight.Exact {
		if bytes.Contains(text, w.text) {
			w.found(weight.Relevance * sameWord / 100)
		}
		return
	}
	if !slices.ContainsFunc(w.pieces, func(piece string) bool { return bytes.Contains(text, []byte(piece)) }) {
		return
	}
	for {
		var word []byte
		if word, text = nextWord(text); len(word) == 0 {
			return
		}
		if likeness := w.likeness(word); likeness > 0 {
			w.found(max(weight.Relevance*likeness/100, 1))
		}
	}
}

func (w *fuzzyWord) found(relevance int) {
	switch {
	case relevance > w.best:
		w.best, w.times = relevance, 1
	case relevance == w.best:
		w.times++
	}
}

// likeness compares a word of a mail with w. It returns 0 if the two words have nothing in common.
func (w *fuzzyWord) likeness(word []byte) int {
	if i := bytes.Index(word, w.text); i >= 0 {
		switch {
		case len(word) == len(w.text):
			return sameWord
		case i == 0 || caseless(w.typed[0].runes[0]): // Chinese and Japanese have no blanks between words
			return longerWord
		}
		return within
	}
	ending := stem(word)
	if len(w.stem) >= minStem && bytes.Equal(ending, w.stem) {
		return otherForm
	}
	best := w.typed[0].distance(word)
	if w.typed[1].errors > 0 {
		best = min(best, 1+w.typed[1].distance(ending))
	}
	switch {
	case best >= tooFar:
		return 0
	case best > 1:
		return moreErrors
	}
	return oneError
}

// minTyped and maxTyped are the lengths of the shortest and the longest text with tolerated errors,
// in characters. In a shorter text, an error would lead to another word: "jorg" would find "org".
const (
	minTyped = 4
	maxTyped = 40
)

// tooFar is the distance between texts that are not similar.
const tooFar = 100

// distance returns how many characters must be inserted, left out or replaced to make t from word,
// or tooFar if more errors are needed than t tolerates. If t tolerates only one error, two
// neighbouring characters that changed places count as one.
func (t *typed) distance(word []byte) int {
	n := len(t.runes)
	if t.errors == 0 || n > maxTyped || len(word) > 4*maxTyped {
		return tooFar
	}
	if length := utf8.RuneCount(word); length > n+t.errors || length < max(n-t.errors, minTyped) {
		return tooFar
	}
	replaced := 1
	if n == minTyped {
		replaced = 2 // too many short words differ in one letter
	}
	var rows [3][maxTyped + 1]int // of the current character of word, and of the two before it
	before, last, row := &rows[0], &rows[1], &rows[2]
	for j := range n + 1 {
		row[j] = j
	}
	i, previous := 0, rune(0)
	for _, r := range string(word) {
		before, last, row = last, row, before
		i++
		row[0] = i
		for j := 1; j <= n; j++ {
			cost := replaced
			if t.runes[j-1] == r {
				cost = 0
			}
			row[j] = min(last[j]+1, row[j-1]+1, last[j-1]+cost)
			if t.errors == 1 && i > 1 && j > 1 && t.runes[j-2] == r && t.runes[j-1] == previous {
				row[j] = min(row[j], before[j-2]+1)
			}
		}
		previous = r
	}
	if row[n] > t.errors {
		return tooFar
	}
	return row[n]
}

// minStem is the shortest stem, in octets: shorter ones belong to too many words.
const minStem = 4

// endings are the endings that the function stem removes, the longest first. They are frequent in
// several languages.
var endings = strings.Fields("ations ation ings ing ies ied ers er ed es en em s e y n")

// stem returns word without its ending. The result is a part of word, not a copy.
func stem(word []byte) []byte {
	for _, ending := range endings {
		if n := len(word) - len(ending); n >= minStem && string(word[n:]) == ending {
			return word[:n]
		}
	}
	return word
}
