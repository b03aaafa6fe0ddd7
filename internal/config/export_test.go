package config

// Diff returns the keys whose values differ: those that a running server can change, and those that
// need a restart.
func Diff(old, new *Config) (reload, restart []string) {
	_, reload, restart = Reload(old, new)
	return reload, restart
}
