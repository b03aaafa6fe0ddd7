package sieve

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"slices"
	"unicode/utf8"
)

// Limits for the instructions of regular expressions, whose repetitions are written out.
const (
	maxRegexSize       = 50_000
	maxScriptRegexSize = 200_000
)

// A regex is a key of :regex (draft-ietf-sieve-regex-01).
//
// Package regexp does not tell how much work a search was, and its worst case is far above the
// usual one. So search runs the program itself and counts the steps. Package regexp only finds the
// groups of an expression that is known to match.
type regex struct {
	expression string // in Go's syntax
	program    *syntax.Prog
	size       int    // at least the number of instructions
	prefix     string // of every match
	anchored   bool   // every match begins at the start of the text
}

// compileRegex compiles a key. With fold, it is for texts whose ASCII letters are in upper case.
func compileRegex(key string, fold bool) (*regex, error) {
	x, err := newRegex(key, fold)
	if syntaxError, ok := errors.AsType[*syntax.Error](err); ok {
		err = errors.New(syntaxError.Code.String()) // without the translated expression
	}
	if err != nil {
		return nil, fmt.Errorf("the regular expression %.80q is not valid: %w", key, err)
	}
	return x, nil
}

func newRegex(key string, fold bool) (*regex, error) {
	expression, err := translateRegex(key, fold)
	if err != nil {
		return nil, err
	}
	tree, err := syntax.Parse(expression, syntax.Perl)
	if err != nil {
		return nil, err
	}
	const frame = 4 // the instructions that every program has
	x := &regex{expression: expression, size: frame + regexSize(tree)}
	if x.size > maxRegexSize {
		return nil, errors.New("it is too large")
	}
	x.program, err = syntax.Compile(tree.Simplify())
	if err != nil {
		return nil, err
	}
	x.prefix, _ = x.program.Prefix()
	x.anchored = x.program.StartCond()&syntax.EmptyBeginText != 0
	return x, nil
}

// regexSize estimates the instructions of an expression before they take any memory.
func regexSize(tree *syntax.Regexp) int {
	size := 2 + len(tree.Rune)
	for _, sub := range tree.Sub {
		size = min(size+regexSize(sub), maxRegexSize)
	}
	return min(size*max(1, tree.Min, tree.Max), maxRegexSize)
}

// countRegex limits the size of all expressions of a script. x may be nil.
func (c *compiler) countRegex(x *regex) {
	if x == nil {
		return
	}
	c.regexSize += x.size
	if c.regexSize > maxScriptRegexSize {
		c.fail("the regular expressions of the script are too large")
	}
}

// match reports whether text contains a match. With capture, it also returns the positions of the
// longest of the leftmost matches and of its groups.
func (x *regex) match(r *run, text string, capture bool) (positions []int, found bool) {
	found = x.search(r, text)
	if !found || !capture {
		return nil, found
	}
	const (
		compileSteps  = 30 // for each instruction
		groupsPerStep = 16 // each thread has a copy of the positions
	)
	threadSteps := int64(x.size) * int64(1+x.program.NumCap/groupsPerStep)
	if !r.spend64(threadSteps * int64(compileSteps+len(text))) {
		return nil, false
	}
	compiled, err := regexp.Compile(x.expression)
	if err != nil {
		r.fail("the regular expression is not valid: %v", err)
		return nil, false
	}
	compiled.Longest()
	return compiled.FindStringSubmatchIndex(text), true
}

// regexScratch has the buffers of search, which a run reuses.
type regexScratch struct {
	visited []int    // for each instruction, 1 + the last position of the text at which it ran
	threads []uint32 // the instructions to run at the current position
	waiting []uint32 // the instructions to run at the next position
}

// search reports whether text contains a match. It follows all paths through the program at once.
func (x *regex) search(r *run, text string) bool {
	s := &r.regex
	s.visited = slices.Grow(s.visited[:0], len(x.program.Inst))[:len(x.program.Inst)]
	clear(s.visited)
	s.waiting = s.waiting[:0]
	r.spend(len(s.visited) / scanBytes)

	for position := 0; r.err == nil; {
		if len(s.waiting) == 0 {
			if x.anchored && position > 0 {
				return false
			}
			skipped := r.index(text[position:], x.prefix)
			if skipped < 0 {
				return false
			}
			position += skipped
		}
		size, found := x.advance(r, text, position)
		if found || size == 0 {
			return found
		}
		position += size
	}
	return false
}

// advance runs the waiting threads and a new one up to the character after position. It returns
// the size of this character, which is 0 at the end of the text, and whether a thread has matched.
func (x *regex) advance(r *run, text string, position int) (size int, found bool) {
	const none = -1
	previous, current := rune(none), rune(none)
	if position > 0 {
		previous = rune(text[position-1]) // assertions only ask for ASCII
	}
	if position < len(text) {
		current, size = utf8.DecodeRuneInString(text[position:])
	}

	s := &r.regex
	s.threads, s.waiting = s.waiting, s.threads[:0]
	s.threads = append(s.threads, uint32(x.program.Start))
	steps := 2
	for len(s.threads) > 0 && !found {
		counter := s.threads[len(s.threads)-1]
		s.threads = s.threads[:len(s.threads)-1]
		if s.visited[counter] == position+1 {
			continue
		}
		s.visited[counter] = position + 1
		steps++
		switch inst := &x.program.Inst[counter]; inst.Op {
		case syntax.InstMatch:
			found = true
		case syntax.InstAlt, syntax.InstAltMatch:
			s.threads = append(s.threads, inst.Out, inst.Arg)
		case syntax.InstNop, syntax.InstCapture:
			s.threads = append(s.threads, inst.Out)
		case syntax.InstEmptyWidth:
			if inst.MatchEmptyWidth(previous, current) {
				s.threads = append(s.threads, inst.Out)
			}
		case syntax.InstRune, syntax.InstRune1, syntax.InstRuneAny, syntax.InstRuneAnyNotNL:
			if current != none && inst.MatchRune(current) {
				s.waiting = append(s.waiting, inst.Out)
			}
		}
	}
	r.spend(steps)
	return size, found
}
