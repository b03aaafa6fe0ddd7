package semantics

import "time"

// Time returns the time with these Unix seconds. Its zone is the given number of seconds east of
// UTC.
func Time(unix, zone int64) time.Time {
	if zone == 0 {
		return time.Unix(unix, 0).UTC()
	}
	return time.Unix(unix, 0).In(time.FixedZone("", int(zone)))
}
