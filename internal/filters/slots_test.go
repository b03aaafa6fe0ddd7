package filters

import (
	"errors"
	"testing"
	"testing/synctest"
)

func TestSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slots := &Slots{taken: make(chan struct{}, 1)}
		first, second := slot{slots: slots}, slot{slots: slots}
		stopped := make(chan struct{})
		close(stopped)
		err := errors.Join(first.take(t.Context(), stopped), first.take(t.Context(), stopped))
		if err != nil {
			t.Fatalf("a free slot: %v", err)
		}
		if err := second.take(t.Context(), stopped); !errors.Is(err, errStopping) {
			t.Errorf("during a stop: %v", err)
		}
		second.release() // it has none

		taken := make(chan error, 1)
		go func() { taken <- second.take(t.Context(), nil) }()
		synctest.Wait()
		if len(taken) > 0 {
			t.Fatal("two goroutines have one slot")
		}
		first.release()
		if err := <-taken; err != nil {
			t.Error(err)
		}
	})
}
