package sqlite3

import lib "modernc.org/sqlite/lib"

// Constraint reports whether a UNIQUE or PRIMARY KEY constraint was violated.
func (e *Error) Constraint() bool { return e.Code&0xff == lib.SQLITE_CONSTRAINT }
