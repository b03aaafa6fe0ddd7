package sieve

// A glob is a key of :matches, cut at its stars (RFC 5228 §2.7.1). It has at least one segment.
type glob []segment

// A segment matches a fixed number of bytes.
type segment struct {
	text      string
	wildcards []int // the positions in text that match any byte, ascending
}

func compileGlob(key string) glob {
	var g glob
	var text []byte
	var wildcards []int
	for i := 0; i < len(key); i++ {
		switch {
		case key[i] == '*':
			g = append(g, segment{string(text), wildcards})
			text = text[:0]
			wildcards = nil
			continue
		case key[i] == '?':
			wildcards = append(wildcards, len(text))
		case key[i] == '\\' && i+1 < len(key):
			i++
		}
		text = append(text, key[i])
	}
	return append(g, segment{string(text), wildcards})
}

// match reports whether the glob matches all of text. With capture, it also returns the positions
// of the match variables. Each star takes as little as it can (RFC 5229 §3.2), so each segment is
// at its first possible place, and no choice is ever revised.
func (g glob) match(r *run, text string, capture bool) (positions []int, found bool) {
	if capture {
		positions = []int{0, len(text)}
	}
	end := 0 // of the previous segment
	for i, s := range g {
		start := g.place(r, i, text, end)
		if start < 0 || !r.spend(2+len(s.wildcards)) {
			return nil, false
		}
		if capture {
			if i > 0 {
				positions = append(positions, end, start)
			}
			for _, offset := range s.wildcards {
				positions = append(positions, start+offset, start+offset+1)
			}
		}
		end = start + len(s.text)
	}
	return positions, end == len(text)
}

// place returns the first position from a start at which segment i can be, or -1.
func (g glob) place(r *run, i int, text string, start int) int {
	s := g[i]
	last := len(text) - len(s.text)
	switch {
	case last < start:
		return -1
	case i == 0:
		last = 0
	case i == len(g)-1:
		start = last
	case s.wildcards == nil:
		offset := r.index(text[start:], s.text)
		if offset < 0 {
			return -1
		}
		return start + offset
	}
	for position := start; position <= last; position++ {
		compared, found := s.isPrefixOf(text[position:])
		if !r.spend(1 + compared/decodeBytes) {
			break
		}
		if found {
			return position
		}
	}
	return -1
}

// isPrefixOf compares the segment with the start of text, which is not shorter.
func (s segment) isPrefixOf(text string) (compared int, found bool) {
	wildcards := s.wildcards
	for i := range len(s.text) {
		if len(wildcards) > 0 && wildcards[0] == i {
			wildcards = wildcards[1:]
		} else if s.text[i] != text[i] {
			return i, false
		}
	}
	return len(s.text), true
}
