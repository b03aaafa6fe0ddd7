package message

import (
	"slices"
	"testing"
)

func TestFields(t *testing.T) {
	header := []byte("A: one\r\n two \r\nno field\r\nb :\r\na: three\r\n\r\nA: body\r\n")
	var got []string
	for name, value := range Fields(header) {
		got = append(got, name+"="+value)
	}
	if !slices.Equal(got, []string{"A=one two", "b=", "a=three"}) {
		t.Errorf("Fields: %q", got)
	}
	values := FieldValues(header, "a")
	if !slices.Equal(values, []string{"one two", "three"}) {
		t.Errorf("FieldValues: %q", values)
	}
}

func TestParseContentField(t *testing.T) {
	f := ParseContentField(`Text/HTML (note); Name*0*=utf-8''%C3; name*1*=%A9; empty=""`)
	name, _ := f.Param("NAME")
	_, hasEmpty := f.Param("empty")
	_, hasOther := f.Param("other")
	if f.Type != "text" || f.Subtype != "html" || name != "é" || !hasEmpty || hasOther {
		t.Errorf("got %+v, with the name %q", f, name)
	}
}

func TestStripHTML(t *testing.T) {
	got := StripHTML(`<style>p {}</style><p>a &amp; <a href="https://example.org/">b</a>`)
	if got != "a & b" {
		t.Errorf("got %q", got)
	}
}
