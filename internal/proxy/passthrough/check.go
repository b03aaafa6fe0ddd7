package passthrough

import (
	"context"
	"time"
)

// Check logs in to a server as for a client, and disconnects. learnsAddress reports whether the server
// accepts the addresses of clients from this node; it is valid if the server has greeted.
func Check(ctx context.Context, service Service, t *Target, hostname string, timeout time.Duration) (learnsAddress bool, err error) {
	srv := New(Options{Hostname: hostname, DialTimeout: timeout})
	defer srv.stop()
	conn, err := srv.connect(ctx, service, t, nil, func(ctx context.Context, s *server) error {
		learnsAddress = s.learnsAddress(service)
		r, err := protocols[service].login(ctx, s, new(client))
		if err == nil && !r.ok {
			return s.explainDistrust(service, refusedError{s.explainOAuth(service, r)})
		}
		return err
	})
	conn.close()
	return learnsAddress, err
}
