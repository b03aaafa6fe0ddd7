package sorting

// OrderedSubject makes a thread of all messages with the same base subject. The first of them is
// the parent of all others (RFC 5256 §3). It needs the keys Sent and Subject.
func OrderedSubject(s *Selection) *Forest {
	order := Order(len(s[Sent].Numbers), byNumber(s[Sent].Numbers))
	parent := filled(len(s[Sent].Numbers))
	first := map[string]int32{}
	for _, message := range order {
		subject := s[Subject].Texts[message]
		if f, ok := first[subject]; ok {
			parent[message] = f
		} else {
			first[subject] = int32(message)
		}
	}
	return newForest(order, parent)
}

// References threads messages by their references, and joins threads with the same subject (RFC
// 5256 §3). It needs the keys Sent, Subject and Ancestors. From time to time it calls the function
// alive, and ends if this function returns an error.
func References(s *Selection, alive func() error) (*Forest, error) {
	parent, err := parents(s[Ancestors].Links, alive)
	if err != nil {
		return nil, err
	}
	order := Order(len(s[Sent].Numbers), byNumber(s[Sent].Numbers))
	f := newForest(order, parent)                            // steps 2 to 4
	return newForest(order, joinSubjects(f, parent, s)), nil // steps 5 and 6
}

// Refs threads messages by their references alone. Threads are in the order in which their newest
// messages arrived (draft-ietf-morg-inthread). Refs needs the keys Sent, Arrival and Ancestors. It
// calls the function alive like References.
func Refs(s *Selection, alive func() error) (*Forest, error) {
	parent, err := parents(s[Ancestors].Links, alive)
	if err != nil {
		return nil, err
	}
	f := newForest(Order(len(s[Sent].Numbers), byNumber(s[Sent].Numbers)), parent)
	place := make([]int64, len(s[Sent].Numbers)) // of each message in the order of arrival
	for i, message := range Order(len(s[Sent].Numbers), byNumber(s[Arrival].Numbers)) {
		place[message] = int64(i)
	}
	newest := make([]int64, 0, len(f.roots))
	depth := 0
	for token := range f.Tokens() {
		switch token {
		case Open:
			if depth == 0 {
				newest = append(newest, 0)
			}
			depth++
		case Close:
			depth--
		default:
			last := &newest[len(newest)-1]
			*last = max(*last, place[token])
		}
	}
	roots := make([]int32, 0, len(f.roots))
	for _, thread := range Order(len(newest), byNumber(newest)) {
		roots = append(roots, f.roots[thread])
	}
	f.roots = roots
	return f, nil
}

func byNumber(numbers []int64) Criterion { return Criterion{Numbers: numbers} }

// joinSubjects joins threads whose first messages have the same base subject (RFC 5256 §3,
// REFERENCES, step 5). It changes the parents of nodes, and returns them with those of new missing
// messages.
func joinSubjects(f *Forest, parent []int32, s *Selection) []int32 {
	subjects, links := s[Subject].Texts, s[Ancestors].Links
	isReply := func(root int32) bool { return links[root].Reply }
	heads := make(map[string]int32, len(f.roots)) // the root that other threads with this subject join
	for _, root := range f.roots {
		subject := subjects[f.first(root)]
		head, ok := heads[subject]
		if !ok || !f.missing(head) && (f.missing(root) || isReply(head) && !isReply(root)) {
			heads[subject] = root
		}
	}
	for _, root := range f.roots {
		subject := subjects[f.first(root)]
		head := heads[subject]
		switch {
		case subject == "" || root == head:
		case f.missing(root): // then head is missing too: the loop above prefers missing roots
			for child := f.child[root]; child != none; child = f.next[child] {
				parent[child] = head
			}
		case f.missing(head) || isReply(root) && !isReply(head):
			parent[root] = head
		default: // neither thread answers the other
			both := int32(len(parent))
			parent = append(parent, none)
			parent[head], parent[root] = both, both
			heads[subject] = both
		}
	}
	return parent
}
