package console

import (
	"net/http"
	"strings"
	"unicode/utf8"
)

// An action makes the write that a form asks for, through the API, and returns the page to go to, relative to visit.Base.
// If it sets visit.Notice, the form's page is shown again instead.
type action func(*visit) (next string, err error)

// submit returns the handler of a form. If the action fails, the form's page is shown again with the reason and with
// what the user typed, which the fields of form.tmpl get from [visit.Typed]. The API enforces the role, and
// newHandler refuses forms from other origins.
func submit(do action, page func(*visit) error) func(*visit) error {
	return func(v *visit) error {
		for _, values := range v.r.PostForm {
			if !utf8.ValidString(strings.Join(values, " ")) {
				return badRequest("The form is not valid UTF-8.")
			}
		}
		next, err := do(v)
		if err == nil && v.Notice != nil {
			return page(v)
		}
		if err == nil {
			return v.redirect(v.Base + next)
		}
		if hasStatus(err, http.StatusUnauthorized) || page(v) != nil {
			return err
		}
		v.code, v.Refusal = explain(err)
		v.Version = "" // this address cannot be polled
		return nil
	}
}

// field returns a value of the form. A browser sends every line break as CR LF.
func (v *visit) field(name string) string {
	return strings.ReplaceAll(v.r.PostForm.Get(name), "\r\n", "\n")
}

// asField returns what [visit.field] reads if a textarea shows the text and the user leaves it unchanged.
var asField = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\x00", "\uFFFD").Replace

// Submitted reports whether the page is shown again after a form with this field was refused.
func (v *visit) Submitted(name string) bool { return v.r.PostForm.Has(name) }

// Typed returns what the user put into a field of a refused form, or else initial.
func (v *visit) Typed(name, initial string) string {
	if v.Submitted(name) {
		return v.field(name)
	}
	return initial
}
