package search

import "strings"

// stopWords are indexed so that phrases can match them, but a query ignores them unless it has no other word.
var stopWords = func() map[string]bool {
	set := map[string]bool{}
	for word := range strings.FieldsSeq(`a about after again all also am an and any are as at be because been before being both
		but by can could d did didn do does doesn doing don during each for from had has have having he her here hers herself
		him himself his how i if in into is isn it its itself just ll m me might more most my myself no nor not of on once only or other our
		ours re s she should so some such t than that the their theirs them themselves then there these they this those
		through to too until ve very was wasn we were what when where which while who whom whose why will with would you your
		yours yourself`) {
		set[word] = true
	}
	return set
}()

// irregular maps the irregular forms that no suffix rule reaches to their base. It leaves out those that are also common
// words of their own, such as left, saw, rose and bit.
var irregular = func() map[string]string {
	bases := map[string]string{}
	for entry := range strings.FieldsSeq(`become:became begin:began:begun break:broke:broken bring:brought build:built buy:bought
		catch:caught child:children choose:chose:chosen come:came draw:drew:drawn drink:drank drive:drove:driven eat:ate:eaten
		fall:fell:fallen feed:fed feel:felt fight:fought find:found fly:flew:flown foot:feet forget:forgot:forgotten
		freeze:froze:frozen get:got:gotten give:gave:given go:went:gone:goes grow:grew:grown hear:heard hide:hid:hidden hold:held
		keep:kept know:knew:known lose:lost make:made man:men mean:meant meet:met mouse:mice pay:paid ride:rode:ridden run:ran
		say:said see:seen sell:sold send:sent sing:sang:sung sleep:slept speak:spoke:spoken spend:spent stand:stood
		steal:stole:stolen swim:swam take:took:taken teach:taught tell:told think:thought throw:threw:thrown tooth:teeth
		understand:understood wake:woke:woken wear:wore:worn win:won woman:women write:wrote:written`) {
		forms := strings.Split(entry, ":")
		for _, form := range forms[1:] {
			bases[form] = forms[0]
		}
	}
	return bases
}()
