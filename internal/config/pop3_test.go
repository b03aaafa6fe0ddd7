package config

import (
	"strings"
	"testing"
)

func TestUIDLFormatIsChecked(t *testing.T) {
	_, err := Parse("c", []byte("[pop3]\nuidl_format = 'UID%u-%v'"))
	if err != nil {
		t.Error(err)
	}
	_, err = Parse("c", []byte("[pop3]\nuidl_format = '%f'"))
	if err == nil || !strings.HasPrefix(err.Error(), `c:2: pop3.uidl_format: "%f"; allowed: text with the variables`) {
		t.Errorf("got %v", err)
	}
}
