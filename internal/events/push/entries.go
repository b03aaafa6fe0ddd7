package push

import (
	"context"
	"encoding/json"
	"reflect"
	"slices"

	"github.com/starling-mail/starling/mailbox"
)

// The kinds of entries in the store.
const (
	devicesEntry = "devices"   // all devices of an account, in the order of their renewal
	noticeEntry  = "notice"    // its key is the ID of the device
	markEntry    = "suspended" // see marks.go
)

// decode returns the value of an entry, or zero if there is none.
func decode[T any](text []byte) (value T, err error) {
	if len(text) > 0 {
		err = json.Unmarshal(text, &value)
	}
	return value, err
}

// update changes an entry in one transaction. The function change may run more than once. If it
// returns false, the entry is removed.
func update[T any](
	ctx context.Context,
	s *Service,
	kind string,
	account mailbox.AccountID,
	key string,
	change func(*T) (keep bool),
) error {
	return s.o.Entries.ChangeEntry(ctx, kind, account, key, func(text []byte) ([]byte, []mailbox.Event, error) {
		value, err := decode[T](text)
		if err != nil {
			return nil, nil, err
		}
		keep := change(&value)
		if !keep {
			return nil, nil, nil
		}
		text, err = json.Marshal(value)
		return text, nil, err
	})
}

// devices returns the devices of an account, even those that have ended.
func (s *Service) devices(ctx context.Context, account mailbox.AccountID) ([]Device, error) {
	entries, err := s.o.Entries.EntriesOf(ctx, devicesEntry, account)
	if err != nil || len(entries) == 0 {
		return nil, err
	}
	return decode[[]Device](entries[0].Value)
}

// device returns a device with its secrets, or errNoDevice.
func (s *Service) device(ctx context.Context, account mailbox.AccountID, id string) (Device, error) {
	list, err := s.devices(ctx, account)
	if err != nil {
		return Device{}, err
	}
	i := slices.IndexFunc(list, func(d Device) bool { return d.ID == id })
	if i < 0 {
		return Device{}, errNoDevice
	}
	return list[i], nil
}

// changeDevices replaces the devices of an account. The function may run more than once.
func (s *Service) changeDevices(ctx context.Context, account mailbox.AccountID, change func([]Device) []Device) error {
	return update(ctx, s, devicesEntry, account, "", func(list *[]Device) bool {
		*list = change(*list)
		return len(*list) > 0
	})
}

// editDevices calls edit for each device of an account. If nothing would change, as in most calls,
// it writes nothing. The function must not modify the elements of the device's slices.
func (s *Service) editDevices(ctx context.Context, account mailbox.AccountID, edit func(*Device)) error {
	editAll := func(list []Device) []Device {
		edited := slices.Clone(list)
		for i := range edited {
			edit(&edited[i])
		}
		return edited
	}
	list, err := s.devices(ctx, account)
	if err != nil || reflect.DeepEqual(list, editAll(list)) {
		return err
	}
	return s.changeDevices(ctx, account, editAll)
}

// removeDevices removes some devices of an account. If there are none, it writes nothing.
func (s *Service) removeDevices(ctx context.Context, account mailbox.AccountID, unwanted func(Device) bool) error {
	list, err := s.devices(ctx, account)
	if err != nil || !slices.ContainsFunc(list, unwanted) {
		return err
	}
	return s.changeDevices(ctx, account, func(list []Device) []Device { return slices.DeleteFunc(list, unwanted) })
}

// eachAccount calls visit for the devices of each account that has some. visit may use the store.
func (s *Service) eachAccount(ctx context.Context, visit func(mailbox.AccountID, []Device)) error {
	for e, err := range s.o.Entries.EachEntry(ctx, devicesEntry) {
		if err != nil {
			return err
		}
		list, err := decode[[]Device](e.Value)
		s.logFailure(err, "cannot read the devices of an account")
		if err == nil && len(list) > 0 {
			visit(e.Account, list)
		}
	}
	return nil
}
