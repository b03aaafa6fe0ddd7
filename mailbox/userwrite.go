package mailbox

// A UserWrite adds a user with a new account, or changes a user, as a part of a batch.
type UserWrite struct {
	Name    string       // of a new user; normalised
	Account AccountID    // of a user who is changed
	New     bool         // add the user
	Change  UserChange   // the fields of a new user, or the changed ones
	Quota   *QuotaLimits // the account's own limits; nil: unchanged
	Added   *User        // if set, a successful write stores the new user there
}
