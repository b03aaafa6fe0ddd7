package clientstage

// This file compares the affected users with all users of the node, not only with those who have tried.

// maxBystanders limits the connected users who count as unharmed although they have not tried the
// stage. Sessions outlast a fault of the login, and on a large node they would hide it for hours.
const maxBystanders = 10

// IsMost reports whether the affected users are enough for the extent Most.
func IsMost(affected, unharmed int) bool { return affected >= minUsers && affected > unharmed }

// Weigh lowers the extent Most of IMAP's symptoms to Many where the affected users are a minority of the
// connected ones, as when a few mailboxes are broken. IMAP sessions say nothing about other protocols.
// connected returns a sample of the users with a session. It is called only if the result depends on it.
func Weigh(symptoms []Symptom, connected func() []string) {
	for i := range symptoms {
		s := &symptoms[i]
		if s.Protocol != "imap" {
			continue
		}
		Weigh(s.Parts, connected)
		if s.Extent == Most && !s.manyRefused && len(s.Users) > 0 && len(s.Users) <= bystanders(connected(), s.Users) {
			s.Extent = Many
		}
	}
}

// bystanders counts the connected users who are not affected, up to maxBystanders.
func bystanders(connected, affected []string) int {
	others := make(map[string]bool)
	for _, user := range connected {
		others[user] = true
	}
	for _, user := range affected {
		delete(others, user)
	}
	return min(len(others), maxBystanders)
}
