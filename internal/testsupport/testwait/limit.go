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
	t.Cleanup(watch(t.Name(), bubbleLimit, ownHeader(), abort))
}

// Limit ends the test program if a test lasts for a minute, and prints all goroutines. It also finds
// endless loops and waits for a mutex, during which fake time stands still. It is only for tests
// that take milliseconds, and must be called outside of a bubble.
func Limit(t testing.TB) {
	t.Cleanup(watch(t.Name(), timeout, nil, abort))
}

// ownHeader returns the beginning of the calling goroutine's stack, such as "goroutine 7 ".
func ownHeader() []byte {
	stack := make([]byte, 64)
	stack = stack[:runtime.Stack(stack, false)]
	header, _, _ := bytes.Cut(stack, []byte("["))
	return header
}

// abort panics, since nothing else ends a goroutine that waits.
func abort(report string) { panic(report) }

// watch calls fail after limit, with the stacks that begin with header.
func watch(name string, limit time.Duration, header []byte, fail func(report string)) (stop func()) {
	timer := time.AfterFunc(limit, func() {
		all := make([]byte, 16<<20)
		all = all[:runtime.Stack(all, true)]
		report := fmt.Sprintf("%s has not ended after %v:", name, limit)
		for stack := range bytes.SplitSeq(all, []byte("\n\n")) {
			if bytes.HasPrefix(stack, header) {
				report += "\n\n" + string(stack)
			}
		}
		fail(report)
	})
	return func() { timer.Stop() }
}
