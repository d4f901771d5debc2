package registry

import (
	"strconv"
	"testing"
	"time"
)

func TestWhatIsRememberedIsBounded(t *testing.T) {
	known, told := models{}, recent{}
	began := time.Now()
	for i := range 3 * maxRegisteredSessions {
		id := strconv.Itoa(i)
		told.add(id)
		if i < 2*maxModels {
			known.put(KnownModel{Asked: began.Add(time.Duration(i))}, id)
		}
	}
	if len(told.young)+len(told.old) > 2*maxRegisteredSessions || !told.has(strconv.Itoa(2*maxRegisteredSessions+1)) || told.has("0") {
		t.Errorf("%d and %d sessions", len(told.young), len(told.old))
	}
	_, oldest := known["0"]
	_, newest := known[strconv.Itoa(2*maxModels-1)]
	if len(known) != maxModels || oldest || !newest {
		t.Errorf("%d models, the oldest there: %v, the newest: %v", len(known), oldest, newest)
	}
}
