package monitor

import "github.com/starling-mail/starling/internal/search"

func collectSearch(e emitter, s search.Stats) {
	e.counter("search_indexed_total", "Messages added to the search index by this node.", s.Indexed)
	e.counter("search_unreadable_total",
		"Messages that could not be read for the search index; each search reads them.",
		s.Unreadable)
	e.counter("search_repaired_total", "Damaged search indexes of mailboxes that were rebuilt.", s.Repaired)
	e.counter("search_queries_total", "Searches that used the index.", s.Searches)
	e.counter("search_candidates_total", "Messages that the index could not exclude, and that searches read.", s.Candidates)
	e.counter("search_excluded_total", "Messages that searches did not have to read.", s.Excluded)
}
