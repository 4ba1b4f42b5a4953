// Uploads a file to the image library. The browser streams it from the disk.
'use strict';
(() => {
	const form = document.getElementById('upload'), fields = form.elements;
	const button = form.querySelector('button'), bar = form.querySelector('progress'), status = form.querySelector('[role=status]');
	const headBytes = 64 << 10;
	let request = null;

	const say = (text, failed) => { status.textContent = text; status.classList.toggle('bad', !!failed); };
	const put = (query, body, progress) => new Promise((resolve, reject) => {
		const r = request = new XMLHttpRequest(); // fetch reports no progress
		r.open('PUT', '/api/v1/images/' + encodeURIComponent(fields.image.value.trim()) + '?' + new URLSearchParams(query));
		r.setRequestHeader('Content-Type', 'application/octet-stream');
		r.responseType = 'json';
		r.upload.onprogress = progress;
		r.onload = () => r.status === 200 && r.response ? resolve(r.response) : reject(new Error(r.response?.message?.replace(/^refused: /, '') ||
			`The server or a proxy answered with HTTP status ${r.status}.` + (r.status === 413 ? ' Raise the size limit of the proxy.' : '')));
		r.onerror = () => reject(new Error('The connection was lost, or the file could not be read. If the host ended the upload, Events shows why.'));
		r.onabort = () => reject(new Error('The upload was cancelled.'));
		r.send(body);
	});
	const progress = (e) => {
		bar.value = e.loaded / e.total;
		fields.cancel.disabled = e.loaded === e.total;
		say(e.loaded === e.total ? 'Verifying and storing…' : `${Math.floor(100 * bar.value)} % uploaded. Keep this page open.`);
	};
	const busy = (is) => {
		for (const f of fields) f.disabled = is && f !== fields.cancel;
		fields.cancel.hidden = bar.hidden = !is;
		bar.value = 0;
	};

	fields.file.addEventListener('change', () => {
		fields.image.value = (fields.file.files[0]?.name || '').replace(/[^\w.+-]+/g, '-').replace(/-+\./g, '.').replace(/^[._+-]+(?=.*\.)/, '').replace(/^\./, 'image.');
	});
	fields.cancel.addEventListener('click', () => request?.abort());
	window.addEventListener('beforeunload', (e) => { if (request) e.preventDefault(); });
	form.addEventListener('submit', async (e) => {
		e.preventDefault();
		const file = fields.file.files[0];
		const query = {size_bytes: file.size, sha256: fields.sha256.value.trim().split(/\s/)[0]}; // also takes a line of sha256sum
		busy(true);
		say('Checking…');
		try {
			await put({...query, dry_run: true}, file.slice(0, headBytes), null); // browsers may hide a refusal that comes in the middle of a request
			const image = await put(query, file, progress);
			form.reset();
			say(`${image.name} was uploaded.`);
		} catch (failure) {
			say(`Not uploaded: ${failure.message}`, true);
		}
		request = null;
		busy(false);
	});
	busy(false);
})();
