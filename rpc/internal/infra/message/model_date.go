package message

import "regexp"

// dateSuffix matches the date that providers append to a model's name: -2024-08-06, -20241022, @20240620, -20240620-v1:0,
// -08-2024, -05-20 and -0613.
var dateSuffix = regexp.MustCompile(`[-@](20\d\d-\d\d-\d\d|20\d{6}(-v\d+(:\d+)?)?|\d\d-20\d\d|[01]\d-?[0-3]\d)$`)

// WithoutDate returns the name of a model without its date suffix.
func WithoutDate(model string) string {
	if at := dateSuffix.FindStringIndex(model); at != nil && at[0] > 0 {
		return model[:at[0]]
	}
	return model
}
