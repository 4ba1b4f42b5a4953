// A user who comes from the page of a member that has died comes in here. Browsers keep a session's cookie to themselves when a page of another
// address leads to this one, so this page opens the wanted one, after it has begun the session where there is none.
'use strict';
(async () => {
	const params = new URLSearchParams(location.hash.slice(1));
	const page = params.get('page') || '/', pass = params.get('pass');
	history.replaceState(null, '', location.pathname);
	const known = await fetch('/api/v1/session').catch(() => null);
	if (pass && !(known && known.ok)) {
		await fetch('/api/v1/session/continue', {method: 'POST', body: JSON.stringify({token: pass})}).catch(() => null);
	}
	const to = new URL(page, location.origin);
	location.replace((to.origin === location.origin ? to.pathname + to.search : '/') + '#instead-of=' + encodeURIComponent(params.get('instead-of') || ''));
})();
