package postgres

// framesLock is the first key of an advisory lock that all connections hold whose program can read
// bodies with frames.
const framesLock = 0x53746166
