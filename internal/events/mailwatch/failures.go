package mailwatch

// Failures returns the error of each account whose last poll has failed, by user. It returns none
// unless this node leads.
func (w *Watcher) Failures() map[string]error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.leading {
		return nil
	}
	failures := make(map[string]error)
	for user, a := range w.accounts {
		if a.failures > 0 {
			failures[user] = a.lastError
		}
	}
	return failures
}
