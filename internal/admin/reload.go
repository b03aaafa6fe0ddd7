package admin

import "context"

// A Reloader is a running server that can read its files again.
type Reloader interface {
	// Reload does what SIGHUP does, and waits for the result. An error means that no reload began.
	Reload(ctx context.Context) (ReloadResult, error)
}

// A ReloadResult is the outcome of a Reload. A reload can fail for one file, and still apply others.
type ReloadResult struct {
	Error       string   `json:"error,omitempty"`        // of the configuration, the certificates and the cluster's keys
	NeedRestart []string `json:"need_restart,omitempty"` // changed keys that are not in effect
	Warnings    []string `json:"warnings,omitempty"`     // about new secrets that do not work yet
}

// Reload calls the method of the same name of the running server, see Reloader.
type Reload struct{}

func (Reload) do(ctx context.Context, s *Service) (ReloadResult, error) {
	r, err := s.running("reload")
	if err != nil {
		return ReloadResult{}, err
	}
	return r.Reload(ctx)
}
