package ending

import "testing"

func TestNotice(t *testing.T) {
	isGiven := func(n *Notice) bool {
		select {
		case <-n.Given():
			return true
		default:
			return false
		}
	}
	for name, n := range map[string]*Notice{"nil": nil, "new": NewNotice()} {
		if isGiven(n) || n.Plan() != nil {
			t.Errorf("a %s notice is given", name)
		}
	}

	n := NewNotice()
	plan := new(Plan)
	n.Give(plan)
	if !isGiven(n) || n.Plan() != plan {
		t.Error("the notice does not announce its plan")
	}
}
