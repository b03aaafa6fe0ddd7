package latency

import (
	"testing"
	"time"
)

func TestSnapshotArithmetic(t *testing.T) {
	var h Histogram
	for range 98 {
		h.Observe(time.Millisecond)
	}
	early := h.Snapshot()
	h.Observe(time.Second)
	h.Observe(time.Hour)
	all := h.Snapshot()
	late := all.Sub(early)
	if late.Count() != 2 || late.Add(early) != all || early.Sub(all) != (Snapshot{}) {
		t.Errorf("%+v", late)
	}
	if all.Above(time.Millisecond) != 2 || all.Above(time.Second) != 1 {
		t.Errorf("%d above 1 ms, %d above 1 s", all.Above(time.Millisecond), all.Above(time.Second))
	}
	for want, bound := range map[string]time.Duration{
		"≤ 1 ms": all.Percentile(98), "≤ 1 s": all.Percentile(99), "> 30 s": all.Percentile(100), "–": Snapshot{}.Percentile(99),
	} {
		if got := FormatBound(bound); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}
