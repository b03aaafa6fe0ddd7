package node

import "testing"

func TestConfirmsOutage(t *testing.T) {
	for name, c := range map[string]struct {
		replies []storeUse
		want    bool
	}{
		"no other node":          {nil, false},
		"no answer":              {[]storeUse{storeUnknown}, false},
		"down for all":           {[]storeUse{storeFails, storeFails}, true},
		"one confirms":           {[]storeUse{storeUnknown, storeFails}, true},
		"one can do better":      {[]storeUse{storeFails, storeWorks}, false},
		"a reply of a later one": {[]storeUse{"other"}, false},
	} {
		if got := confirmsOutage(c.replies); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
