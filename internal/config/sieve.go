package config

// Sieve has the settings of the built-in store's filters.
type Sieve struct {
	// The MTA that takes redirects, vacation replies and notifications, as `host:port`. It must relay
	// mail from this node without AUTH and TLS. Without this setting, a script that sends mail cannot
	// be saved, and an existing one keeps the mail.
	SMTP string `toml:"smtp" empty:"widens"`
	// A file with the site's rules, which run before each user's script. The user's script runs only
	// if they keep the mail. A reload reads the file again.
	Before string `toml:"before" path:"yes" reload:"yes" empty:"widens"`
	// A file with the site's rules, which run after each user's script, if that keeps the mail. Mail that they
	// would discard, reject, or file into Junk or Spam counts as spam: it is never answered, and forwarded only
	// if the user's script files it into INBOX. A reload reads the file again.
	After string `toml:"after" path:"yes" reload:"yes" empty:"widens"`
}
