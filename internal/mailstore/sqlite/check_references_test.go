package sqlite

import "testing"

// TestRepairKeepsDetachedBody damages a message's row in ways that SQLite does not notice.
func TestRepairKeepsDetachedBody(t *testing.T) {
	t.Parallel()
	for name, sql := range map[string]string{
		"unknown body": `UPDATE messages SET body = body + 256 WHERE uid = 2`,
		"other body":   `UPDATE messages SET body = body + 1 WHERE uid = 2`,
		"lost row":     `DELETE FROM messages WHERE uid = 2`,
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t, Options{NoMaintenance: true})
			_, inbox := account(t, s, "ada")
			addLarge(t, s, inbox, 1, 3)
			spoil(t, s, sql)
			for _, f := range check(t, s, true) {
				if f.Repaired {
					t.Errorf("repaired: %+v", f)
				}
			}
			bodies, err := s.readAll(t.Context(), opCheck, `SELECT preview FROM contents`, firstText)
			if err != nil || len(bodies) != 3 {
				t.Errorf("%d bodies are left: %v", len(bodies), err)
			}
		})
	}
}
