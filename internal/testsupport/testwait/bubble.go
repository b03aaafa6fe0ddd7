package testwait

import (
	"bytes"
	"fmt"
	"runtime"
	"testing"
	"time"
)

// bubbleLimit is longer than any scenario, and passes within seconds while only timers run.
const bubbleLimit = 12 * time.Hour

// LimitBubble ends the test program if a test in a bubble of testing/synctest lasts for too long in
// fake time, and prints where the test waits. synctest finds a deadlock only if no timer is running:
// beside a ticker, a test would spin until the limit of go test. The test's goroutine must call it.
func LimitBubble(t testing.TB) {
	// Only a panic can end a goroutine that waits.
	t.Cleanup(watchCaller(t.Name(), func(report string) { panic(report) }))
}

// watchCaller calls fail with the stack of the calling goroutine after bubbleLimit.
func watchCaller(name string, fail func(report string)) (stop func()) {
	own := make([]byte, 64)
	own = own[:runtime.Stack(own, false)]
	header, _, _ := bytes.Cut(own, []byte("[")) // "goroutine 7 "
	timer := time.AfterFunc(bubbleLimit, func() {
		fail(fmt.Sprintf("%s still waits after %v of fake time:\n\n%s", name, bubbleLimit, stackOf(header)))
	})
	return func() { timer.Stop() }
}

// stackOf returns the stack that begins with header, or else all stacks.
func stackOf(header []byte) []byte {
	all := make([]byte, 16<<20)
	all = all[:runtime.Stack(all, true)]
	for stack := range bytes.SplitSeq(all, []byte("\n\n")) {
		if bytes.HasPrefix(stack, header) {
			return stack
		}
	}
	return all
}
