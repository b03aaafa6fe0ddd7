package admin

import (
	"context"

	"github.com/starling-mail/starling/internal/events/push"
	"github.com/starling-mail/starling/mailbox"
)

// ListDevices returns the devices that get notices of a user's mail, without their secrets.
type ListDevices struct {
	User string `json:"-"`
}

func (o ListDevices) do(ctx context.Context, s *Service) ([]push.Device, error) {
	u, err := s.Push.User(ctx, o.User)
	if err != nil {
		return nil, err
	}
	return s.Push.List(ctx, u)
}

// deviceOwner finds the user whose devices an operation changes. It rejects an alias in the store.
func (s *Service) deviceOwner(ctx context.Context, name string) (mailbox.User, error) {
	u, err := s.Push.User(ctx, name)
	if err != nil || u.OnUpstream() {
		return u, err
	}
	return s.userByName(ctx, name)
}

// AddDevice adds a device for ntfy or Gotify, and returns it without its secrets.
type AddDevice struct {
	User   string      `json:"-"`
	Device push.Device `json:"device"`
}

func (o AddDevice) do(ctx context.Context, s *Service) (push.Device, error) {
	u, err := s.deviceOwner(ctx, o.User)
	if err != nil {
		return push.Device{}, err
	}
	if err := s.addBridgedUser(ctx, u.Name); err != nil {
		return push.Device{}, err
	}
	return s.Push.Add(ctx, u, o.Device)
}

// RemoveDevice removes a device.
type RemoveDevice struct {
	User string `json:"-"`
	ID   string `json:"-"`
}

func (o RemoveDevice) do(ctx context.Context, s *Service) (None, error) {
	u, err := s.deviceOwner(ctx, o.User)
	if err != nil {
		return None{}, err
	}
	return None{}, s.Push.Remove(ctx, u, o.ID)
}

// TestDevice sends a notice to a device, and waits for the answer of the device's server.
type TestDevice RemoveDevice

func (o TestDevice) do(ctx context.Context, s *Service) (None, error) {
	u, err := s.deviceOwner(ctx, o.User)
	if err != nil {
		return None{}, err
	}
	return None{}, s.Push.Test(ctx, u, o.ID)
}

// ResumeDevices ends the suspensions of a user's devices.
type ResumeDevices struct {
	User string `json:"-"`
}

func (o ResumeDevices) do(ctx context.Context, s *Service) (None, error) {
	u, err := s.deviceOwner(ctx, o.User)
	if err != nil {
		return None{}, err
	}
	return None{}, s.Push.Resume(ctx, u)
}
