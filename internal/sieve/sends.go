package sieve

// Sends returns the addresses of all redirects, and whether there is a vacation reply.
func (s *Script) Sends() (redirects []string, replies bool) {
	for _, target := range s.description.Redirects {
		redirects = append(redirects, target.Address)
	}
	return redirects, s.description.Vacation
}
