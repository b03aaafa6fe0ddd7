package park

import (
	"sync"
	"testing"
)

// All woken connections are served at the same time, even if there are more than waiting workers.
func TestWorkers(t *testing.T) {
	l := openLot(t, 0)
	for range 3 {
		var running, ended sync.WaitGroup
		release := make(chan struct{})
		for range 3 * waitingWorkers {
			running.Add(1)
			ended.Add(1)
			s := &Spot{lot: l, wake: func(Reason) {
				running.Done()
				<-release
				ended.Done()
			}}
			s.start(Woken)
		}
		running.Wait()
		close(release)
		ended.Wait()
	}
}
