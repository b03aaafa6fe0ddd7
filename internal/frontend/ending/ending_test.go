package ending

import (
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestCloseSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		r, w := io.Pipe()
		CloseSoon(w)
		if _, err := io.ReadAll(r); err != nil || time.Since(began) != GoodbyeTime {
			t.Errorf("closed after %v: %v", time.Since(began), err)
		}
	})
}
