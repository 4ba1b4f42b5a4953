// Keeps the page up to date while it is open, and goes on with another member when its own dies. Without this script the page can be read, and
// operations can be run; it only stays as it was.
'use strict';
(() => {
	const body = document.body, main = document.getElementById('main'), live = document.getElementById('live'), notice = document.getElementById('notice');
	const members = JSON.parse(body.dataset.members || '[]') || [];

	// Times are in the reader's time zone, which the footer names. A page with a zone of its own keeps and names that.
	const clock = new Intl.DateTimeFormat(undefined, {hour: '2-digit', minute: '2-digit', second: '2-digit'});
	const hour = new Intl.DateTimeFormat(undefined, {hour: '2-digit', minute: '2-digit'});
	const day = new Intl.DateTimeFormat(undefined, {day: 'numeric', month: 'short', hour: '2-digit', minute: '2-digit'});
	const year = new Intl.DateTimeFormat(undefined, {day: 'numeric', month: 'short', year: 'numeric', hour: '2-digit', minute: '2-digit'});
	const dated = {minutes: year, seconds: new Intl.DateTimeFormat(undefined, {day: 'numeric', month: 'short', year: 'numeric', hour: '2-digit', minute: '2-digit', second: '2-digit'})};
	const zone = clock.resolvedOptions().timeZone;
	const localize = (root) => {
		if (root.querySelector('[data-page-zone]')) return;
		for (const t of root.querySelectorAll('time[datetime]')) {
			const at = new Date(t.dateTime), now = new Date();
			const form = dated[t.dataset.dated] || (at.toDateString() === now.toDateString() ? clock : at.getFullYear() === now.getFullYear() ? day : year);
			t.title = t.dateTime;
			t.textContent = form.format(at);
		}
		// Headings and choices have no markup. Commands and guests' output stay as they are.
		for (const texts = document.createTreeWalker(root, NodeFilter.SHOW_TEXT); texts.nextNode();) {
			const t = texts.currentNode;
			if (!t.data.includes(' UTC') || t.parentElement?.closest('code, pre, textarea, time, option:not([value])')) continue;
			t.data = t.data.replace(/\b(\d{4}-\d\d-\d\d) (\d\d:\d\d(:\d\d)?) UTC\b/g, (all, date, time, seconds) => {
				const at = new Date(`${date}T${time}Z`);
				return isNaN(at) ? all : dated[seconds ? 'seconds' : 'minutes'].format(at);
			});
		}
		for (const i of root.querySelectorAll('input[data-instant]')) {
			const at = new Date(i.dataset.instant);
			i.setAttribute('value', new Date(at - at.getTimezoneOffset() * 60000).toISOString().slice(0, 16));
		}
		for (const i of root.querySelectorAll('input[data-zone]')) i.value = new Date().getTimezoneOffset();
		for (const i of root.querySelectorAll('input[data-zone-name]')) i.value = zone || '';
		for (const t of root.querySelectorAll('[data-time]')) t.textContent = hour.format(new Date(t.dataset.time));
		for (const t of root.querySelectorAll('[data-day]')) t.textContent = new Date(t.dataset.day).toLocaleDateString(undefined, {day: 'numeric', month: 'short'});
	};

	// become changes a part of the page into another one and leaves alone what is the same: the reader's place, his selection, what he types.
	const become = (was, is) => {
		if (was.isEqualNode(is)) return;
		if (was.nodeType !== is.nodeType || was.nodeName !== is.nodeName) { was.replaceWith(is); return; }
		if (was.nodeType !== Node.ELEMENT_NODE) { was.nodeValue = is.nodeValue; return; }
		for (const a of [...was.attributes]) if (!is.hasAttribute(a.name) && a.name !== 'open') was.removeAttribute(a.name);
		for (const a of is.attributes) if (was.getAttribute(a.name) !== a.value) was.setAttribute(a.name, a.value);
		if (was.hasAttribute('data-own')) return; // a script fills it
		becomeChildren(was, is);
	};
	const becomeChildren = (was, is) => {
		const then = [...is.childNodes];
		const known = new Map([...was.children].filter((e) => e.id).map((e) => [e.id, e]));
		let at = was.firstChild;
		for (const n of then) {
			if (n.id && known.has(n.id) && known.get(n.id) !== at) was.insertBefore(known.get(n.id), at), at = known.get(n.id);
			if (!at) { was.append(n); continue; }
			if (n.id && !known.has(n.id)) { was.insertBefore(n, at); continue; } // or else it would get the tick of the one in its place
			const next = at.nextSibling;
			become(at, n);
			at = next;
		}
		while (at) { const next = at.nextSibling; at.remove(); at = next; }
	};
	// A console is read from its end, unless the reader has gone elsewhere in it.
	const toEnd = (all) => { for (const p of document.querySelectorAll('pre[data-end]')) if (all || ends.has(p)) p.scrollTop = p.scrollHeight; };
	let ends = new Set();
	const show = (html) => {
		ends = new Set([...document.querySelectorAll('pre[data-end]')].filter((p) => p.scrollTop + p.clientHeight > p.scrollHeight - 30));
		const t = document.createElement('template');
		t.innerHTML = html;
		localize(t.content);
		becomeChildren(main, t.content);
		toEnd(false);
	};

	const showStatus = (text) => { if (live && live.textContent !== text) live.textContent = text; };
	const titled = (text) => { document.title = text + ' – Pollux'; };

	let lines = null, source = null, receivedAt = Date.now(), lost = false;
	const receive = (e) => {
		receivedAt = Date.now();
		const n = JSON.parse(e.data);
		if (n.digest) body.dataset.digest = n.digest;
		if (n.title) titled(n.title);
		if (n.all !== undefined) lines = n.all.split('\n');
		for (const c of n.cuts || []) lines.splice(c.at, c.drop || 0, ...(c.lines || []));
		if (lines && (n.all !== undefined || n.cuts)) show(lines.join('\n'));
	};
	const address = (more) => '/live?' + new URLSearchParams({page: body.dataset.page, ...more});
	const listen = () => {
		if (source) source.close();
		source = new EventSource(address({have: body.dataset.digest, ...(lines ? {lines: 1} : {})}));
		source.onopen = () => { receivedAt = Date.now(); lost = false; notice.hidden = !notice.dataset.stays; showStatus('live'); };
		source.onmessage = receive;
		source.addEventListener('still', () => { receivedAt = Date.now(); });
		source.addEventListener('again', (e) => { body.dataset.digest = e.data; listen(); });
		source.onerror = () => { source.close(); lines = null; body.dataset.digest = ''; gone(); };
	};

	// When the member does not answer, another one shows the same page.
	const answers = async (url) => {
		try {
			await fetch(url + '/livez', {mode: 'no-cors', cache: 'no-store', signal: AbortSignal.timeout(2000)});
			return true;
		} catch { return false; }
	};
	// What another member takes for the reader's session, for some minutes.
	let pass = '';
	const keepPass = async () => {
		const r = await fetch('/api/v1/session/handover').catch(() => null);
		if (r && r.ok) pass = (await r.json()).token;
	};
	const elsewhere = (m) => m.url + '/assets/enter.html#' + new URLSearchParams({page: body.dataset.page, 'instead-of': body.dataset.host, pass});
	// Leaving the page would abort an upload, which needs neither the session nor the live connection.
	const uploaded = async () => { while ('uploading' in body.dataset) await new Promise((done) => setTimeout(done, 1000)); };
	const gone = async () => {
		if (lost) return;
		lost = true;
		showStatus('not live');
		const here = body.dataset.host || 'This member';
		while (lost) {
			await uploaded();
			if (await answers('')) {
				const r = await fetch(address({once: 1, have: body.dataset.digest})).catch(() => null);
				if (r && (r.redirected || r.status === 401)) { location.reload(); return; } // which leads to the login
				if (r && r.ok) { lost = false; if (source) listen(); return; }
			}
			for (const m of members) {
				if (m.name !== body.dataset.host && await answers(m.url)) {
					notice.textContent = `${here} is not responding. Switching to ${m.name}…`;
					notice.hidden = false;
					location.href = elsewhere(m);
					return;
				}
			}
			notice.textContent = `${here} is not responding. This page was last updated at ${clock.format(receivedAt)}. `;
			for (const m of members) {
				if (m.name === body.dataset.host) continue;
				const a = document.createElement('a');
				a.href = elsewhere(m);
				a.textContent = `Switch to ${m.name}`;
				notice.append(a, ' ');
			}
			notice.hidden = false;
			await new Promise((done) => setTimeout(done, 1000));
		}
	};

	localize(document);
	toEnd(true);
	for (const t of document.querySelectorAll('#page-zone')) t.textContent = zone || 'of this browser';
	for (const i of document.querySelectorAll('#readers-zone')) i.value ||= zone || '';
	const instead = /^#instead-of=(.+)$/.exec(location.hash);
	if (instead) {
		notice.textContent = `${decodeURIComponent(instead[1])} is not responding. ${body.dataset.host || 'Another member'} now serves this page.`;
		notice.hidden = false;
		notice.dataset.stays = '1';
		history.replaceState(null, '', location.pathname + location.search);
	}

	// A form is sent once. What takes longer shows that it goes on.
	document.addEventListener('submit', (e) => {
		const b = e.submitter || e.target.querySelector('button');
		if (!b || e.target.method !== 'post' || 'download' in e.target.dataset) return; // the page stays after a download
		setTimeout(() => { b.disabled = true; b.setAttribute('aria-busy', 'true'); b.textContent = b.dataset.busy || 'Please wait…'; });
	});
	// Who comes back to a page may find it as it was left: with a button that is busy for ever.
	window.addEventListener('pageshow', (e) => { if (e.persisted) location.reload(); });
	// A dangerous button waits for the name.
	const typed = () => {
		for (const i of document.querySelectorAll('input[data-name]')) {
			const b = i.form.querySelector('button[type=submit], button:not([type])');
			if (b.getAttribute('aria-busy') !== 'true') b.disabled = i.value !== i.dataset.name;
		}
	};
	document.addEventListener('input', typed);
	typed();

	if (!body.hasAttribute('data-live')) return;
	// Browsers open few connections to one server. So a hidden page has none, and of the visible ones only some: the others ask every
	// few seconds.
	let asking = 0, free = null;
	const ask = async () => {
		try {
			const r = await fetch(address({once: 1, have: body.dataset.digest}), {signal: AbortSignal.timeout(15000)}); // a dead member never responds
			if (r.redirected || !r.ok) gone();
			else { lost = false; lines = null; notice.hidden = !notice.dataset.stays; showStatus('live'); receive({data: await r.text()}); }
		} catch { gone(); }
	};
	const place = async () => {
		if (document.querySelector('[data-screen]')) return false; // which has one
		if (!navigator.locks) return true;
		for (const n of [1, 2, 3]) {
			const has = await new Promise((got) => navigator.locks.request('pollux-live-' + n, {ifAvailable: true}, (l) => { got(!!l); return l && new Promise((leave) => { free = leave; }); }));
			if (has) return true;
		}
		return false;
	};
	const seen = async () => {
		clearInterval(asking);
		if (source) { source.close(); lines = null; body.dataset.digest = ''; }
		source = null;
		if (free) free();
		free = null;
		if (!document.hidden && await place()) { listen(); return; }
		ask();
		asking = setInterval(ask, document.hidden ? 10000 : 3000);
	};
	document.addEventListener('visibilitychange', seen);
	window.addEventListener('pagehide', () => { lost = false; if (source) source.close(); });
	seen();
	keepPass();
	setInterval(keepPass, 60000);
	// A member that dies without closing the connection is noticed by its silence.
	setInterval(() => { if (source && !lost && Date.now() - receivedAt > 15000) { source.close(); gone(); } }, 1000);
})();
