package main

// besideBaseline replaces the other servers in a plan with an earlier version of Starling. baseline
// is the same plan, made for the binary of that version. Scenes that start their servers themselves
// are left out.
func besideBaseline(plan, baseline []section) []section {
	var paired []section
	for i, part := range plan {
		var scenes []scene
		for j, s := range part.scenes {
			s.peers = pairUp(s.peers, baseline[i].scenes[j].peers)
			if len(s.peers) > 0 {
				scenes = append(scenes, s)
			}
		}
		paired = append(paired, section{name: part.name, scenes: scenes})
	}
	return paired
}

// pairUp returns the Starlings among peers, each followed by its baseline.
func pairUp(peers, baseline []peer) []peer {
	var pairs []peer
	for i, p := range peers {
		if p.binary == "" {
			continue
		}
		earlier := baseline[i]
		earlier.name += ", baseline"
		pairs = append(pairs, p, earlier)
	}
	return pairs
}
