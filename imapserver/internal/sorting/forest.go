package sorting

import (
	"iter"
	"slices"
)

// A Forest has the threads of the messages in a Selection. Its nodes are the messages, numbered by
// their index, and missing messages, with higher numbers. A missing message is one that other
// messages refer to, but that is not in the Selection. It is a node only if it is the root of a
// thread and has several children.
type Forest struct {
	messages int32   // their number
	roots    []int32 // of the threads, in their order
	child    []int32 // the first child of each node, or none
	next     []int32 // the next sibling of each node, or none
}

// none stands for a missing parent, child or sibling.
const none = -1

// newForest makes threads from the parent of each node. Missing messages must have no parent. order
// lists all messages by their sent dates; siblings and threads are sorted like it. If the root of a
// thread is a missing message, its first child determines the place of the thread.
func newForest(order []uint32, parent []int32) *Forest {
	f := &Forest{messages: int32(len(order)), child: filled(len(parent)), next: filled(len(parent))}
	last := filled(len(parent)) // the last child of each node so far
	for _, message := range order {
		m := int32(message)
		p := parent[m]
		switch {
		case p == none:
			f.roots = append(f.roots, m)
			continue
		case last[p] != none:
			f.next[last[p]] = m
		default:
			f.child[p] = m
			if f.missing(p) {
				f.roots = append(f.roots, p)
			}
		}
		last[p] = m
	}
	for i, root := range f.roots {
		if f.missing(root) && f.next[f.child[root]] == none { // an only child replaces its parent
			f.roots[i] = f.child[root]
		}
	}
	return f
}

func filled(n int) []int32 { return slices.Repeat([]int32{none}, n) }

// missing reports whether a node is a missing message.
func (f *Forest) missing(node int32) bool { return node >= f.messages }

// first returns the first message of the thread with this root.
func (f *Forest) first(root int32) int32 {
	if f.missing(root) {
		return f.child[root]
	}
	return root
}

// The parentheses among the values of Forest.Tokens. All other values are messages.
const (
	Open  = -1
	Close = -2
)

// Tokens returns the messages and parentheses of a THREAD response (RFC 5256 §4). It uses no
// recursion, so threads may have any depth.
func (f *Forest) Tokens() iter.Seq[int] {
	return func(yield func(int) bool) {
		// The stack has the next tokens, the first one on top: Close, a node that continues its
		// thread, or a marked node that begins a thread (see nested).
		var stack []int32
		for _, root := range f.roots {
			stack = append(stack, Close, nested(root))
			for len(stack) > 0 {
				node := stack[len(stack)-1]
				stack = stack[:len(stack)-1]
				if node == Close {
					if !yield(Close) {
						return
					}
					continue
				}
				if node < Close {
					node = nested(node)
					if !yield(Open) {
						return
					}
				}
				if !f.missing(node) && !yield(int(node)) {
					return
				}
				child := f.child[node]
				if child != none && f.next[child] == none { // an only child continues the thread
					stack = append(stack, child)
					continue
				}
				start := len(stack)
				for ; child != none; child = f.next[child] {
					stack = append(stack, nested(child), Close)
				}
				slices.Reverse(stack[start:])
			}
		}
	}
}

// nested marks a node that begins a thread, with a number below Close. Applied to a marked node, it
// returns the node.
func nested(node int32) int32 { return Close - 1 - node }
