// A guest's console: shows the screen that the server has made of what the guest writes, and sends keys. What comes from the guest becomes text
// alone, with classes that the server has chosen.
'use strict';
(() => {
	const box = document.getElementById('console'), state = document.getElementById('console-state'), at = box.dataset;
	const past = document.createElement('pre'), now = document.createElement('pre'), keys = document.createElement('textarea');
	const pastMax = 2000; // lines
	keys.setAttribute('aria-label', 'Serial console input for ' + box.dataset.name);
	keys.setAttribute('aria-describedby', 'console-help');
	for (const [name, value] of Object.entries({autocapitalize: 'off', autocomplete: 'off', spellcheck: 'false', rows: 1})) keys.setAttribute(name, value);
	box.replaceChildren(past, now, keys);

	const row = (line) => {
		const d = document.createElement('div');
		for (const r of line) {
			const s = document.createElement('span');
			if (r.s) s.className = r.s;
			s.textContent = r.t;
			d.append(s);
		}
		return d;
	};
	const showStatus = (text) => { if (state.textContent !== text) state.textContent = text; };

	let id = '', source = null, arrows = false, paste = false, host = '';
	const show = (p) => {
		const end = box.scrollTop + box.clientHeight > box.scrollHeight - 30;
		if (p.id) id = p.id;
		if (p.new) { past.replaceChildren(); now.replaceChildren(); }
		if (p.gone) past.append(...p.gone.map(row));
		while (past.childElementCount > pastMax) past.firstChild.remove();
		for (const [i, line] of Object.entries(p.rows || {})) {
			while (now.childElementCount <= i) now.append(row([]));
			now.children[i].replaceWith(row(line));
		}
		if (p.rows) { arrows = !!p.arrows; paste = !!p.paste; }
		if (p.waits) showStatus('The serial console is unavailable: ' + p.waits);
		else if (p.host) { showStatus(host ? `The guest moved to ${p.host}.` : ''); host = p.host; }
		else if (p.rows && state.textContent.startsWith('Nothing')) showStatus('');
		if (end || p.new) box.scrollTop = box.scrollHeight;
		const c = now.querySelector('.cursor');
		if (c) { keys.style.top = c.offsetTop + 'px'; keys.style.left = c.offsetLeft + 'px'; }
		if (p.reply && document.activeElement === keys) send(p.reply);
	};
	const listen = () => {
		if (source) source.close();
		source = null;
		if (document.hidden) return; // browsers open few connections to one server
		source = new EventSource(at.screen + '?' + new URLSearchParams({id}));
		source.onmessage = (e) => show(JSON.parse(e.data));
		source.addEventListener('again', listen);
		source.onerror = () => {
			source.close();
			showStatus('The serial console is unavailable: cannot connect through this member. Retrying.');
			setTimeout(listen, 1000);
		};
	};
	document.addEventListener('visibilitychange', listen);
	window.addEventListener('pagehide', () => { if (source) source.close(); });
	listen();

	// What is typed goes in its order, and so many requests a second.
	const atOnce = 1000, pause = 60;
	let waiting = '', sending = false;
	const send = async (text) => {
		waiting += text;
		if (sending) return;
		sending = true;
		while (waiting) {
			let n = Math.min(atOnce, waiting.length);
			if (/[\ud800-\udbff]/.test(waiting[n - 1])) n--;
			const part = waiting.slice(0, n);
			waiting = waiting.slice(n);
			const r = await fetch(at.keys, {method: 'POST', body: part}).catch(() => null);
			if (r && (r.redirected || r.status === 401)) { location.reload(); return; }
			if (!r || !r.ok) {
				waiting = ''; // it is unknown how much of it has arrived: the console shows it
				showStatus('Your last input may have been lost. ' + (r ? (await r.json().catch(() => ({}))).message || '' : 'This member is not responding.'));
			} else if (state.textContent.startsWith('Your last input')) showStatus('');
			await new Promise((done) => setTimeout(done, pause));
		}
		sending = false;
	};

	const tilde = {Home: 1, Insert: 2, Delete: 3, End: 4, PageUp: 5, PageDown: 6, F5: 15, F6: 17, F7: 18, F8: 19, F9: 20, F10: 21, F11: 23, F12: 24};
	const plain = {Enter: '\r', Backspace: '\x7f', Tab: '\t', Escape: '\x1b', F1: '\x1bOP', F2: '\x1bOQ', F3: '\x1bOR', F4: '\x1bOS'};
	const arrow = {ArrowUp: 'A', ArrowDown: 'B', ArrowRight: 'C', ArrowLeft: 'D'};
	// code is what a key sends; '': the browser has it.
	const code = (e) => {
		const c = e.key;
		if (e.isComposing || e.metaKey || e.getModifierState('AltGraph')) return '';
		if (e.ctrlKey && e.altKey && c.length === 1) return ''; // AltGr, as some browsers report it: @ on a German keyboard
		if (c === 'Tab' && e.shiftKey) return ''; // the way out
		if (e.ctrlKey && (c === 'Insert' || c.toLowerCase() === 'v') || e.shiftKey && c === 'Insert') return '';
		if (arrow[c]) return (arrows ? '\x1bO' : '\x1b[') + arrow[c];
		if (tilde[c]) return `\x1b[${tilde[c]}~`;
		if (plain[c]) return (e.altKey ? '\x1b' : '') + plain[c];
		if (c.length !== 1) return '';
		if (e.ctrlKey) return c === ' ' ? '\0' : /[a-z@[\\\]^_]/i.test(c) ? String.fromCharCode(c.toUpperCase().charCodeAt(0) & 31) : '';
		return e.altKey ? '\x1b' + c : '';
	};
	let sent = false; // the key that is down: whatever text it makes as well is not typed again
	keys.addEventListener('keydown', (e) => {
		const c = code(e);
		sent = !!c;
		if (!c) return;
		e.preventDefault();
		box.scrollTop = box.scrollHeight;
		send(c);
	});
	keys.addEventListener('keyup', () => { sent = false; });
	const typed = () => { const t = keys.value; keys.value = ''; if (t && !sent) send(t.replace(/\r?\n/g, '\r')); };
	keys.addEventListener('input', (e) => { if (!e.isComposing) typed(); });
	keys.addEventListener('compositionend', typed);
	keys.addEventListener('paste', (e) => {
		e.preventDefault();
		const t = e.clipboardData.getData('text').replace(/\r?\n/g, '\r').replace(/[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f]/g, '');
		if (t.length > 65536) { showStatus('You can paste at most 65,536 characters at a time. Nothing was pasted.'); return; }
		send(paste ? '\x1b[200~' + t + '\x1b[201~' : t);
	});
	box.addEventListener('mouseup', () => { if (getSelection().isCollapsed) keys.focus({preventScroll: true}); });

	for (const [name, c] of [['Esc', '\x1b'], ['Tab', '\t'], ['Ctrl+C', '\x03'], ['Ctrl+D', '\x04'], ['Ctrl+N', '\x0e'], ['Ctrl+T', '\x14'], ['Ctrl+V', '\x16'], ['Ctrl+W', '\x17'], ['↑', 'A'], ['↓', 'B']]) {
		const b = document.createElement('button');
		b.type = 'button';
		b.textContent = name;
		b.setAttribute('aria-label', 'Send ' + ({'↑': 'arrow up', '↓': 'arrow down'}[name] || name));
		b.addEventListener('click', () => { send(c.length === 1 && c >= 'A' ? (arrows ? '\x1bO' : '\x1b[') + c : c); keys.focus({preventScroll: true}); });
		document.getElementById('console-keys').append(b);
	}
})();
