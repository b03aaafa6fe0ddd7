package source

import "testing"

func TestForms(t *testing.T) {
	for _, c := range []struct {
		ada, bob string
		same     bool
	}{
		{`Welcome, Ada Byron.`, `Welcome, Bob.`, true},
		{`<p>ada.byron@example.org</p>`, `<p>bob@example.net</p>`, true},
		{`OK 9f86d081 Mon, 31 Jan 2022 23:59:01`, `OK pXwLqRtZmNbVcAsD Tue, 1 Feb 2022 0:00:07`, true},
		{`{"name":"Lady L","id":1,"groups":["a","b"]}`, `{"groups":["c"],"id":22,"name":"Robert"}`, true},
		{`{"message":"hello ada.byron"}`, `{"message":"hello bob"}`, true},
		{`<p>Welcome, <b>Lady Lovelace</b></p>`, `<p>Welcome, <b>Robert</b></p>`, true},
		{`{"success":true,"admin":true,"phone":"1"}`, `{"success":true,"admin":false,"phone":null}`, true},
		{`{"success":true,"data":{"valid":true}}`, `{"success":true,"data":{"valid":false}}`, false},
		{`Welcome, Lady L`, `Welcome to nginx!`, false},
		{``, `Could not connect`, false},
		{`<h1>Welcome</h1>`, `<h1>Back soon</h1>`, false},
		{`1`, `0`, false},
		{`{"ok":true}`, `{"ok":false}`, false},
		{`{"status":"OK"}`, `{"status":"busy"}`, false},
		{`{"login":"done"}`, `{"login":"failed"}`, false},
		{`{"user":"ada"}`, `{"user":null}`, false},
		{`{"meta":{"code":0}}`, `{"meta":{"code":500}}`, false},
		{`<statuscode>100</statuscode>`, `<statuscode>102</statuscode>`, false},
		{`authentication_succeeded`, `authentication_failed`, false},
	} {
		ada := formOf("text/html", []byte(c.ada), "ada.byron@example.org")
		bob := formOf("text/html; charset=UTF-8", []byte(c.bob), "bob@example.net")
		if (ada == bob) != c.same {
			t.Errorf("%s and %s: want the same form: %v", c.ada, c.bob, c.same)
		}
	}
}

func TestDeniesSuccess(t *testing.T) {
	for body, want := range map[string]bool{
		`{"success":false}`:                         true,
		"\ufeff\n" + `{"a":1, "success" : "false"}`: true,
		`{"success":true,"last":{"success":false}}`: false,
		`{"success":[]}`:                            false,
		`{"success":null}`:                          false,
		``:                                          false,
	} {
		if deniesSuccess([]byte(body)) != want {
			t.Errorf("%q: want %v", body, want)
		}
	}
}

// FuzzForm: an answer has one form, of which its type is a part.
func FuzzForm(f *testing.F) {
	f.Add([]byte(`{"a":[1,{"code":"x"}],"b":null}`), "ada@example.org")
	f.Add([]byte("<p>\xff 12:00</p>"), "")
	f.Fuzz(func(t *testing.T, body []byte, user string) {
		form := formOf("text/html", body, user)
		if form != formOf("text/html", body, user) || form == formOf("text/plain", body, user) {
			t.Errorf("wrong form of %q", body)
		}
	})
}
