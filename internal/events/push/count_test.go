package push

import "testing"

func TestCountShowing(t *testing.T) {
	inWorld(t, func(w *world) {
		w.ntfy("first", detailLevels[0])
		second := w.ntfy("second", detailLevels[0])
		w.must(w.Remove(w.Context(), w.user, second.ID))
		for name, want := range map[string]int{"ada": 1, "stranger": 0} {
			got, err := w.CountShowing(w.Context(), name)
			if got != want || err != nil {
				t.Errorf("%s: got %d, %v", name, got, err)
			}
		}
	})
}
