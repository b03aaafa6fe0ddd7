package sorting

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// A modelNode is a message, or a missing message if message is none.
type modelNode struct {
	message  int
	parent   *modelNode
	children []*modelNode
}

func (n *modelNode) isBelow(other *modelNode) bool {
	for ; n != nil; n = n.parent {
		if n == other {
			return true
		}
	}
	return false
}

// moveTo makes n a child of parent, or a root if parent is nil.
func (n *modelNode) moveTo(parent *modelNode) {
	if n.parent != nil {
		n.parent.children = slices.DeleteFunc(n.parent.children, func(c *modelNode) bool { return c == n })
	}
	if n.parent = parent; parent != nil {
		parent.children = append(parent.children, n)
	}
}

// A model follows the words of RFC 5256 §3, REFERENCES, step by step.
type model struct {
	*Selection
	nodes []*modelNode
}

func (m *model) link() {
	byID := map[uint64]*modelNode{}
	for i, l := range m.Selection[Ancestors].Links {
		n := &modelNode{message: i}
		m.nodes = append(m.nodes, n)
		if l.ID != 0 && byID[l.ID] == nil {
			byID[l.ID] = n
		}
	}
	for i, l := range m.Selection[Ancestors].Links {
		var last *modelNode
		for _, id := range l.References {
			n := byID[id]
			if n == nil {
				n = &modelNode{message: none}
				byID[id] = n
				m.nodes = append(m.nodes, n)
			}
			if last != nil && n.parent == nil && !last.isBelow(n) {
				n.moveTo(last)
			}
			last = n
		}
		n := m.nodes[i]
		n.moveTo(nil)
		if last != nil && !last.isBelow(n) {
			n.moveTo(last)
		}
	}
}

// prune returns the nodes that replace n in step 3.
func prune(n *modelNode, isRoot bool) []*modelNode {
	var children []*modelNode
	for _, c := range n.children {
		children = append(children, prune(c, false)...)
	}
	n.children = children
	if n.message == none && (!isRoot || len(children) < 2) {
		return children
	}
	return []*modelNode{n}
}

// sorted sorts n's descendants, the deepest ones first.
func (m *model) sorted(list []*modelNode) []*modelNode {
	for _, n := range list {
		n.children = m.sorted(n.children)
	}
	first := func(n *modelNode) int {
		if n.message == none {
			return n.children[0].message
		}
		return n.message
	}
	slices.SortFunc(list, func(a, b *modelNode) int {
		return cmp.Or(cmp.Compare(m.Selection[Sent].Numbers[first(a)], m.Selection[Sent].Numbers[first(b)]), cmp.Compare(first(a), first(b)))
	})
	return list
}

func (m *model) references() []*modelNode {
	m.link()
	var roots []*modelNode
	for _, n := range m.nodes {
		if n.parent == nil {
			roots = append(roots, prune(n, true)...)
		}
	}
	roots = m.sorted(roots)
	subject := func(n *modelNode) string {
		if n.message == none {
			n = n.children[0]
		}
		return m.Selection[Subject].Texts[n.message]
	}
	reply := func(n *modelNode) bool { return m.Selection[Ancestors].Links[n.message].Reply }
	table := map[string]*modelNode{}
	for _, n := range roots {
		s := subject(n)
		if s == "" {
			continue
		}
		if old := table[s]; old == nil || old.message != none && (n.message == none || reply(old) && !reply(n)) {
			table[s] = n
		}
	}
	left := slices.Clone(roots)
	remove := func(n *modelNode) { left = slices.DeleteFunc(left, func(x *modelNode) bool { return x == n }) }
	for _, n := range roots {
		s := subject(n)
		head := table[s]
		if s == "" || head == n {
			continue
		}
		remove(n)
		switch {
		case n.message == none && head.message == none:
			head.children = append(head.children, n.children...)
		case head.message == none || reply(n) && !reply(head):
			head.children = append(head.children, n)
		default:
			remove(head)
			table[s] = &modelNode{message: none, children: []*modelNode{head, n}}
			left = append(left, table[s])
		}
	}
	return m.sorted(left)
}

func write(b *strings.Builder, n *modelNode) {
	if n.message != none {
		fmt.Fprint(b, n.message+1)
	}
	if len(n.children) > 0 && n.message != none {
		b.WriteByte(' ')
	}
	for _, c := range n.children {
		if len(n.children) > 1 {
			b.WriteByte('(')
		}
		write(b, c)
		if len(n.children) > 1 {
			b.WriteByte(')')
		}
	}
}

// TestReferencesModel compares References with the model, for small mailboxes with many conflicting
// references.
func TestReferencesModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		ids := rapid.IntRange(1, 12).Draw(t, "ids")
		id := rapid.Uint64Range(0, uint64(ids))
		m := &Selection{}
		for range rapid.IntRange(0, 12).Draw(t, "messages") {
			l := Links{ID: id.Draw(t, "id"), Reply: rapid.Bool().Draw(t, "reply")}
			for _, r := range rapid.SliceOfN(id, 0, 4).Draw(t, "references") {
				if r != 0 {
					l.References = append(l.References, r)
				}
			}
			m[Ancestors].Links = append(m[Ancestors].Links, l)
			m[Sent].Numbers = append(m[Sent].Numbers, rapid.Int64Range(0, 5).Draw(t, "sent"))
			m[Subject].Texts = append(m[Subject].Texts, rapid.SampledFrom([]string{"", "s", "t", "u"}).Draw(t, "subject"))
		}
		f, err := References(m, ok)
		if err != nil {
			t.Fatal(err)
		}
		var want strings.Builder
		for _, n := range (&model{Selection: m}).references() {
			want.WriteByte('(')
			write(&want, n)
			want.WriteByte(')')
		}
		if got := show(f); got != want.String() {
			t.Errorf("%+v:\ngot  %s\nwant %s", m, got, want.String())
		}
	})
}

// TestOrderModel compares Order with a stable sort by each criterion, the last one first.
func TestOrderModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(0, 30).Draw(t, "messages")
		var by []Criterion
		for range rapid.IntRange(1, 3).Draw(t, "criteria") {
			c := Criterion{Reverse: rapid.Bool().Draw(t, "reverse")}
			if rapid.Bool().Draw(t, "texts") {
				c.Texts = rapid.SliceOfN(rapid.SampledFrom([]string{"", "\x00", "a", "abcdefgh", "abcdefgh\x00", "abcdefghi", "b", "ü"}), n, n).Draw(t, "values")
			} else {
				c.Numbers = rapid.SliceOfN(rapid.Int64Range(-2, 2), n, n).Draw(t, "values")
			}
			by = append(by, c)
		}
		want := make([]uint32, n)
		for i := range want {
			want[i] = uint32(i)
		}
		for _, c := range slices.Backward(by) {
			slices.SortStableFunc(want, func(a, b uint32) int { return c.compare(a, b) })
		}
		if got := Order(n, by...); !slices.Equal(got, want) {
			t.Errorf("got %d, want %d", got, want)
		}
	})
}
