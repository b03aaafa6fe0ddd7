package main

import (
	"slices"
	"testing"
)

func TestBesideBaseline(t *testing.T) {
	const messages = 100
	got := make(map[string][]string) // the peers of the first scene, by section
	for _, part := range besideBaseline(sections("new", messages), sections("old", messages)) {
		if len(part.scenes) == 0 {
			continue
		}
		for _, p := range part.scenes[0].peers {
			got[part.name] = append(got[part.name], p.name+": "+p.binary)
		}
	}
	for name, want := range map[string][]string{
		"own-store": {"Starling: new", "Starling, baseline: old"},
		"nodes":     {oneNode + ": new", oneNode + ", baseline: old", cluster + ": new", cluster + ", baseline: old"},
		"watching":  nil,
	} {
		if !slices.Equal(got[name], want) {
			t.Errorf("%s has the peers %q, want %q", name, got[name], want)
		}
	}
}
