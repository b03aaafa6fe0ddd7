package placement

// LocalName names the built-in store as the source or the target of a migration.
const LocalName = "local"

// A Side is an account on a backend, or in the built-in store.
type Side struct {
	Name string `json:"name"` // LocalName, a backend, or UPSTREAM/ADDRESS
	// The other fields are empty for the built-in store.
	Upstream       string `json:"upstream,omitempty"`
	Address        string `json:"address,omitempty"` // of the IMAP server
	TLS            string `json:"tls,omitempty"`     // as in the configuration
	AnyCertificate bool   `json:"any_certificate,omitempty"`
	LoginName      string `json:"login_name,omitempty"`
}

// IsLocal reports whether the account is in the built-in store.
func (s Side) IsLocal() bool { return s.Upstream == "" }
