package console

import (
	"errors"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/events/push"
	"github.com/starling-mail/starling/mailbox"
)

// deviceList has the devices that get notices of a user's mail, and the choices for a new one.
type deviceList struct {
	Devices []push.Device
	Servers []push.Server
	Folders []string
	New     push.Device // the entries of a form that was refused
}

// devices returns nil if the server sends no notices.
func (v *request) devices() (*deviceList, error) {
	if v.o.Admin.Push == nil {
		return nil, nil
	}
	boxes, err := v.o.Admin.Store.List(v.r.Context(), v.user.Account)
	if err != nil {
		return nil, err
	}
	list := &deviceList{Servers: v.o.Admin.Push.Servers()}
	if v.refused.form == "add device" {
		list.New = v.newDevice()
	}
	for _, box := range boxes {
		if !box.ID.IsZero() && !slices.Contains(box.SpecialUse, imap.MailboxAttrJunk) {
			list.Folders = append(list.Folders, box.Name)
		}
	}
	list.Devices, err = v.do(admin.ListDevices{User: v.user.Name})
	return list, err
}

// newDevice returns the device that the form describes. It ends with the user's password.
func (v *request) newDevice() push.Device {
	d := push.Device{
		Name:    v.field("name"),
		Shows:   v.field("shows"),
		Folders: v.r.PostForm["folder"],
		Topic:   v.field("topic"),
		Token:   v.field("key"),
	}
	d.Kind, d.Server, _ = strings.Cut(v.field("server"), " ")
	d.EndWith(v.user.Password)
	return d
}

func (v *request) addDevice() (string, error) {
	d := v.newDevice()
	if utf8.RuneCountInString(d.Name) > push.MaxName {
		return "", invalid("name", "the name can have at most "+plural(push.MaxName, "character"))
	}
	var err error
	d.SourceHash, err = v.sourceHash()
	if err != nil && !errors.Is(err, errNoLookup) {
		return "", err
	}
	_, err = v.do(admin.AddDevice{User: v.user.Name, Device: d})
	if e, ok := errors.AsType[*push.FieldError](err); ok {
		err = inField(e.Field, err)
	}
	return "The device is added. You can now send it a test.", err
}

// deviceSubject returns the name of the device in the form.
func deviceSubject(v *request) (string, error) {
	devices, err := v.do(admin.ListDevices{User: v.user.Name})
	if err != nil {
		return "", err
	}
	i := slices.IndexFunc(devices, func(d push.Device) bool { return d.ID == v.field("id") })
	if i < 0 {
		return "", refuse(mailbox.NonExistent, "there is no such device")
	}
	return "“" + devices[i].Name + "”", nil
}
