package nodemsg

import "sync"

// AskAll calls ask for all nodes at the same time, so that a silent node delays no other. It waits for
// all calls, and returns their results in the order of nodes. The deadline, and the meaning of a refusal
// or of silence, are up to ask.
func AskAll[Node, Result any](nodes []Node, ask func(Node) Result) []Result {
	results := make([]Result, len(nodes))
	var asking sync.WaitGroup
	for i, node := range nodes {
		asking.Go(func() { results[i] = ask(node) })
	}
	asking.Wait()
	return results
}
