package monitor

// New returns a Server. It answers requests only during Serve.
func New(o Options) *Server {
	s := NewStarting(o)
	s.Started(o.Sources)
	return s
}
