package console

import (
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/events/push"
)

// deviceList has the devices that get notices of a user's mail, and the choices for a new one.
type deviceList struct {
	Devices []push.Device
	Servers []push.Server
	Folders []string
	New     push.Device // the entries of a form that was refused
}

// devices returns nil if the server sends no notices.
func (v *visit) devices() (*deviceList, error) {
	if v.o.Admin.Push == nil {
		return nil, nil
	}
	boxes, err := v.o.Admin.Store.List(v.r.Context(), v.user.Account)
	if err != nil {
		return nil, err
	}
	list := &deviceList{Servers: v.o.Admin.Push.Servers(), New: v.newDevice()}
	for _, box := range boxes {
		if !box.ID.IsZero() && !slices.Contains(box.SpecialUse, imap.MailboxAttrJunk) {
			list.Folders = append(list.Folders, box.Name)
		}
	}
	list.Devices, err = do(v, admin.ListDevices{User: v.user.Name})
	return list, err
}

// newDevice returns the device that the form describes. It ends with the user's password.
func (v *visit) newDevice() push.Device {
	d := push.Device{
		Name:    v.field("name"),
		Shows:   v.field("shows"),
		Folders: v.r.PostForm["folder"],
		Topic:   strings.TrimSpace(v.field("topic")),
		Token:   strings.TrimSpace(v.field("key")),
	}
	d.Kind, d.Server, _ = strings.Cut(v.field("server"), " ")
	d.EndWith(v.user.Password)
	return d
}
